import { parse } from "dotenv";
import fc from "fast-check";
import { expect, test } from "vitest";
import { parseSharedEnvFile } from "./shared-env-file.ts";

function read(content: string | Buffer) {
  const { variables, warnings } = parseSharedEnvFile("It", Buffer.from(content));
  const values = Object.fromEntries([...variables].map(([name, { value }]) => [name, value]));
  return { values, warnings };
}

const PLAIN_LINE =
  /\s+|#.*|(?:export +)?(\w+)(?: *=|: ) *(?:("[^"]*"|'[^']*'|`[^`]*`) *(?=#|$)|(?![ "'`])([^#\n]*))/gmy;

/** The grammar of files whose values must never change; `undefined` for any other file. */
function plainValues(given: string): Record<string, string> | undefined {
  const text = given.replace(/\r\n?/g, "\n");
  const lines = [...text.matchAll(PLAIN_LINE)];
  if (lines.map(([all]) => all).join("") !== text) return undefined;
  const unquoted = (raw: string) =>
    (raw[0] === '"' ? raw.replaceAll("\\n", "\n") : raw).slice(1, -1);
  return Object.fromEntries(
    lines.flatMap(([, name, quoted, bare = ""]) =>
      name ? [[name, quoted ? unquoted(quoted) : bare.trim()]] : [],
    ),
  );
}

const PIECES = ['"', "'", "`", "\\", '\\"', "\\n", "\\r", "#", " ", "a", "ü", "$b", "{", "\n"];
const TEXT = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 5 });
const ASSIGNMENT = fc
  .tuple(
    fc.constantFrom("A=", "B = ", " export C=", "D: "),
    fc.constantFrom("", '"', "'", "`"),
    TEXT,
    fc.constantFrom("", "", " # note", " rest"),
  )
  .map(([head, quote, text, tail]) => `${head}${quote}${text}${quote}${tail}`);
const OTHER = fc.constantFrom("", "# note", "// note", "BARE", "[section]", "set E=1");
const FILE = fc
  .tuple(fc.array(fc.oneof(ASSIGNMENT, ASSIGNMENT, OTHER), { maxLength: 5 }), fc.boolean())
  .map(([lines, isWindows]) => lines.join(isWindows ? "\r\n" : "\n"));

test("shared env file: a plain file has its plain values, and any other those of dotenv", () => {
  const seen = { plain: 0, other: 0 };
  const property = fc.property(FILE, (text) => {
    const plain = plainValues(text);
    seen[plain ? "plain" : "other"] += 1;
    expect(read(text).values).toEqual(plain ?? parse(text));
  });
  fc.assert(property, { numRuns: 3_000 });
  expect(Math.min(seen.plain, seen.other)).toBeGreaterThan(500);
});

test.each([
  'X="{"a":1}"',
  'X="{\n  \\"a\\": 1\n}"',
  "X='it's'",
  'X="open',
  'X="a" b',
  "X",
  "ETASK_STORE",
  "// ETASK_STORE=old",
  "; ETASK_STORE=old",
  "REM set ETASK_STORE=old",
  'ETASK_LABELS="{"a":1}"',
])("shared env file: %j is read as dotenv reads it", (line) => {
  const text = `A=1\n${line}\nB="2"\n`;
  expect(read(text).values).toEqual(parse(text));
});

test.each([
  'ETASK_STORE="secret',
  'ETASK_STORE="secret" rest',
  "ETASK_STORE secret",
  "ETASK_STORE:secret",
  "set ETASK_STORE=secret",
  'set "ETASK_STORE=secret"',
  "declare -x ETASK_STORE=secret",
  '$env:ETASK_STORE = "secret"',
  "- ETASK_TOKEN=secret",
  '"ETASK_STORE": "secret",',
  Buffer.from("ETASK_STORE=secretü", "latin1"),
  Buffer.from("\ufeffETASK_STORE=secret", "utf16le"),
])("shared env file: %j is refused by its line, and its value is not shown", (line) => {
  const bytes = Buffer.concat(['A="1\n"\n// note\n', line, '\nB="2"'].map((it) => Buffer.from(it)));
  expect(() => read(bytes)).toThrow("It, line 4: ");
  expect(() => read(bytes)).not.toThrow("secret");
});

test("shared env file: an unreadable line of another variable gets a warning", () => {
  expect(read(Buffer.from('set A=secret\nB="secret\nC=secretü', "latin1"))).toEqual({
    values: { B: '"secret', C: "secret\ufffd" },
    warnings: [1, 2, 3].map((line) => expect.stringMatching(`^It, line ${line}: (?!.*secret)`)),
  });
});

test("shared env file: UTF-16 is read, unless a line for etask was appended in UTF-8", () => {
  const appended = (line: string) =>
    Buffer.concat([Buffer.from("\ufeffA=1\r\n", "utf16le"), Buffer.from(line)]);
  expect(read(appended("B=2\n")).values).toEqual({ A: "1" });
  expect(() => read(appended("ETASK_STORE=memory:\n"))).toThrow("mixes encodings");
});

test.each([
  ["# comment\n", 3_000_000],
  ["\n", 3_000_000],
  [" ", 3_000_000],
  ["ж", 10_000_000],
  ['\\"', 300_000],
  ['X="\\"a\n', 50_000],
  ["set X=1\n", 50_000],
])("shared env file: %j can be repeated %d times", (piece, times) => {
  expect(read(`BARE\nY=\n${piece.repeat(times)}\nLAST=1`).values.LAST).toBe("1");
});
