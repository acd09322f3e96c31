import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseEnv } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { decodeText } from "../base/text/decode-text.ts";
import { parseEnvFile, readEnvFile } from "./env-file.ts";

function read(content: string | Uint8Array) {
  const text = typeof content === "string" ? content : decodeText("It", content);
  const { variables, warnings } = parseEnvFile("It", text);
  return { variables: Object.fromEntries(variables), warnings };
}

const TEXT = 'STORE=embedded:./shop\n# Grüße\nKEY="a\nb"\nLAST=1';
const WINDOWS = TEXT.replaceAll("\n", "\r\n");

test.each([
  ["with CRLF", Buffer.from(WINDOWS)],
  ["with CR", Buffer.from(TEXT.replaceAll("\n", "\r"))],
  ["with a byte-order mark", Buffer.from(`\ufeff${WINDOWS}`)],
  ["as UTF-16LE", Buffer.from(`\ufeff${WINDOWS}`, "utf16le")],
  ["as UTF-16BE", Buffer.from(`\ufeff${WINDOWS}`, "utf16le").swap16()],
  ["as UTF-16 without a mark", Buffer.from(WINDOWS, "utf16le")],
  ["with lines of spaces", Buffer.from(`  \n\t\n${TEXT}\n  `)],
  ["indented", Buffer.from(TEXT.replace(/^[S#KL]/gm, "  $&"))],
  ["from two files with marks", Buffer.from(`\ufeff${TEXT.replace("LAST", "\ufeffLAST")}`)],
])("env file: saved %s, it sets the same variables", (_, bytes) => {
  const variables = { STORE: "embedded:./shop", KEY: "a\nb", LAST: "1" };
  expect(read(bytes)).toEqual({ variables, warnings: [] });
});

test("env file: values mean what they mean to Node", () => {
  const text = [
    "A=1",
    "A=2",
    "export B=b",
    "C = two words ",
    "D=",
    "E=x=y # note",
    'F="a # b" # note',
    "G='$HOME\\n'",
    'H="a\\nb"',
    'I=`it\'s "so"`',
    'J={"a":"b"}',
    "K=C:\\new",
    "l.m-n=1",
    "",
  ].join("\n");
  expect(read(text)).toEqual({ variables: { ...parseEnv(text) }, warnings: [] });
});

test("env file: a colon assigns, as in dotenv", () => {
  expect(read("STORE: etcd://db:2379").variables).toEqual({ STORE: "etcd://db:2379" });
});

test.each([
  ["TOKEN secret", "expected NAME=value"],
  ["set TOKEN=secret", "expected NAME=value"],
  ['$env:TOKEN = "secret"', "expected NAME=value"],
  ['TOKEN="secret', "the value of TOKEN must end with the quote"],
  ['TOKEN="a\\"secret"', "the value of TOKEN must end with the quote"],
  ["T\0O\0=\0secret", "the file mixes encodings"],
])("env file: %j is refused by its line, and its value is not shown", (line, why) => {
  const parse = () => read(`A=1\r\n\r\n${line}\r\nB="2"\r\n`);
  expect(parse).toThrow(`It, line 3: ${why}`);
  expect(parse).not.toThrow("secret");
});

test("env file: UTF-16 that is cut off is refused", () => {
  const bytes = Buffer.from("\ufeffA=12", "utf16le").subarray(0, -1);
  expect(() => read(bytes)).toThrow("It begins as UTF-16, but is truncated");
});

test("env file: a value that a shell would read differently gets a warning", () => {
  expect(read("PASSWORD=a#b\nURL=$HOST/api")).toEqual({
    variables: { PASSWORD: "a", URL: "$HOST/api" },
    warnings: [
      expect.stringContaining("PASSWORD is cut off at #"),
      expect.stringMatching(/\$ in URL is not expanded.* write %24 in a URL/),
    ],
  });
});

test("env file: a code page is fine in comments, and refused in values", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-env-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = join(folder, ".env");
  await writeFile(path, "# Grüße\r\nA=1\r\n", "latin1");
  expect([...readEnvFile(path).variables]).toEqual([["A", "1"]]);
  await writeFile(path, "A=1\r\nB=Grüße\r\n", "latin1");
  expect(() => readEnvFile(path)).toThrow("line 2, column 5");
});
