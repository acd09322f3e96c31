import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseEnv } from "node:util";
import { parse } from "dotenv";
import { expect, onTestFinished, test } from "vitest";
import { loadEnvFiles, readEnvFile } from "./env-file.ts";

function saved(...parts: (string | Buffer)[]): string {
  const folder = mkdtempSync(join(tmpdir(), "etask-env-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, ".env");
  writeFileSync(path, Buffer.concat(parts.map((part) => Buffer.from(part))));
  return path;
}

function read(...parts: (string | Buffer)[]) {
  const env = {};
  loadEnvFiles([saved(...parts)], env);
  return env;
}

const utf16 = (text: string) => Buffer.from(text, "utf16le");
const TEXT = 'ETASK_STORE=embedded:./shop\n# Grüße\nKEY="a\nb"\nLAST=1';
const WINDOWS = TEXT.replaceAll("\n", "\r\n");

test.each([
  ["with CRLF", WINDOWS],
  ["with CR", TEXT.replaceAll("\n", "\r")],
  ["with a byte-order mark", `\ufeff${WINDOWS}`],
  ["as UTF-16LE", utf16(`\ufeff${WINDOWS}`)],
  ["as UTF-16BE", utf16(`\ufeff${WINDOWS}`).swap16()],
  ["as UTF-16 without a mark", utf16(WINDOWS)],
  ["with a comment in Latin-1", Buffer.from(WINDOWS, "latin1")],
  ["with lines of spaces", `  \n\t\n${TEXT}\n  `],
  ["indented", TEXT.replace(/^[E#KL]/gm, "  $&")],
  ["from two files with marks", `\ufeff${TEXT.replace("LAST", "\ufeffLAST")}`],
])("env file: saved %s, it sets the same variables", (_, content) => {
  expect(read(content)).toEqual({ ETASK_STORE: "embedded:./shop", KEY: "a\nb", LAST: "1" });
});

test("env file: values mean what they mean to Node, and nothing is expanded", () => {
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
    `O=\${A}`,
    "",
  ].join("\n");
  expect(read(text)).toEqual({ ...parseEnv(text) });
});

test.each([
  'X="{"a":1}"',
  'X="open',
  "X=a#b",
  "set X=1",
  "ETASK_STORE",
  "ETASK_STORE=",
  "ETASK_STORE= # none",
  "ETASK_STORE: etcd://db:2379",
  "export ETASK_STORE = memory: # a#b",
  "ETASK_STORE='embedded:C:\\new'",
  "# ETASK_STORE=old",
  "// ETASK_STORE=old",
  "; ETASK_STORE=old",
  "REM set ETASK_STORE=old",
  'ETASK_TOKEN="a#b"',
  "ETASK_TOKEN='\"a\"'",
  'ETASK_LABELS="{"a":1}"',
  'ETASK_KEY="a\nb"',
])("env file: %j is read as dotenv reads it", (line) => {
  const text = `A=1\n${line}\nB="2"\n`;
  expect(read(text)).toEqual(parse(text));
});

test.each([
  'ETASK_STORE="secret',
  'ETASK_STORE="secret" rest',
  'ETASK_STORE="embedded:C:\\repo\\secret"',
  "ETASK_STORE=postgres://a:secret#1@db/shop",
  "ETASK_TOKEN=#secret",
  "etask_store=secret",
  "ETASK_STORE secret",
  "ETASK_STORE:secret",
  "set ETASK_STORE=secret",
  "set ETASK_KEY=secret",
  "export A=1 ETASK_STORE=secret",
  "ETASK_STORE=secret; export ETASK_STORE",
  'ETASK_TOKEN="secret\\repo"',
  'set "ETASK_STORE=secret"',
  "declare -x ETASK_STORE=secret",
  '$env:ETASK_STORE = "secret"',
  "- ETASK_TOKEN=secret",
  '"ETASK_STORE": "secret",',
])("env file: %j is refused by its line, and its value is not shown", (line) => {
  const reading = () => read(`A="1\r\n"\r\nETASK_KEY=1\r\n${line}\r\nB="2"`);
  expect(reading).toThrow(".env, line 4: ETASK_");
  expect(reading).not.toThrow("secret");
});

test("env file: our line is refused if an open quote above it hides it", () => {
  expect(() => read('A="1\nETASK_STORE=memory:\nB=2"')).toThrow("line 2: ETASK_STORE");
});

test.each([
  ["Latin-1", [Buffer.from("A=secretü", "latin1")], "A is neither UTF-8 nor UTF-16"],
  ["UTF-16 that is cut off", [utf16("\ufeffA=secret").subarray(0, -1)], "A is neither"],
  ["UTF-16 after UTF-8", ["A=1\r\n", utf16("ETASK_STORE=secret\r\n")], "mixes encodings"],
  ["UTF-8 after UTF-16", [utf16("\ufeffA=1\r\n"), "ETASK_STORE=secret\n"], "mixes encodings"],
])("env file: %s is refused, and its value is not shown", (_, parts, message) => {
  expect(() => read(...parts)).toThrow(message);
  expect(() => read(...parts)).not.toThrow("secret");
});

test("env file: a value is literal if the line that wins has single quotes", () => {
  const text = "A='1'\nA=2\nB=\nexport C = '3'\nD=1\nD: '4'\nE=\"'5'\"";
  const literal = [...readEnvFile(saved(text))].filter(([, { isLiteral }]) => isLiteral);
  expect(literal.map(([name]) => name)).toEqual(["C", "D"]);
});
