/** Code for older releases says whom it serves; CONTRIBUTING.md explains the marks. */
import { expect, test } from "vitest";
import { isOlderVersion, VERSION } from "../../../src/base/version.ts";
import { filesIn, textOf } from "./files.ts";

const COMMENT = /\/\*\*[\s\S]*?\*\/|(?:^[ \t]*\/\/.*\n)+/gm;
/** An IP address such as 10.0.1.0 is not a release. */
const NUMBER = /(?<![\d.])\d+\.\d+\.\d+(?!\.?\d)/g;
const WORDS = [
  /\b(older|earlier|previous) (release|version)s?\b/i,
  /\bolder (or foreign )?(worker|Beat|agent|process|server|client)/i,
  /\bversions? (without|that (do not|does not|did not|only|know only))/i,
];
const MARK = /compat\(([^)]*)\)/g;

/** The releases before this one, the latest first. */
const OLDER = Array.from(textOf("CHANGELOG.md").matchAll(/^## (\d+\.\d+\.\d+)/gm))
  .map(([, release = ""]) => release)
  .filter((release) => isOlderVersion(release, VERSION));

/** What is wrong with the marks in the text of a file, if `older` are the earlier releases. */
function faultsIn(text: string, older: readonly string[]): string[] {
  const namesOlder = (part: string) => part.match(NUMBER)?.some((each) => older.includes(each));
  const faults: string[] = [];
  for (const { 0: comment, index } of text.matchAll(COMMENT)) {
    const line = text.slice(0, index).split("\n").length;
    const words = comment.replace(/\s*\n\s*(\*|\/\/)?\s*/g, " ");
    const marks = Array.from(words.matchAll(MARK), ([, kind = ""]) => kind);
    const mentions = namesOlder(words) || WORDS.some((each) => each.test(words));
    if (mentions && marks.length === 0) faults.push(`${line}: add a compat mark`);
    for (const kind of marks) {
      const [, release] = /^live, (\d+\.\d+)$/.exec(kind) ?? [];
      if (release === undefined && kind !== "data") {
        faults.push(`${line}: compat(${kind}) is no mark`);
      } else if (release && isOlderVersion(`${release}.999`, older[0] ?? VERSION)) {
        faults.push(`${line}: compat(${kind}) has expired`);
      }
    }
  }
  const lines = text.split("\n");
  const code = text.replace(COMMENT, (comment) => comment.replace(/[^\n]/g, "")).split("\n");
  for (const [at, line] of code.entries()) {
    const isMarked = lines.slice(Math.max(0, at - 3), at).some((each) => each.includes("compat("));
    if (namesOlder(line) && !isMarked) faults.push(`${at + 1}: add a compat mark`);
  }
  return faults;
}

test("compat marks: src/ mentions no older release without one, and none has expired", () => {
  const paths = filesIn("src", /(?<!\.test)\.ts$/).filter((path) => !path.includes("/generated/"));
  const faults = paths.flatMap((path) =>
    faultsIn(textOf(path), OLDER).map((fault) => `${path}:${fault}`),
  );
  expect(faults).toEqual([]);
});

test.each([
  ["// Absent before 0.4.0.\n", ["1: add a compat mark"]],
  ["/**\n * Absent in records of older\n * versions.\n */", ["1: add a compat mark"]],
  ['\nisOlderVersion(version, "0.5.0");', ["2: add a compat mark"]],
  ["// compat(live, 0.4): for 0.4.0.\n", ["1: compat(live, 0.4) has expired"]],
  ["// compat(api): for programs of 0.5.0.\n", ["1: compat(api) is no mark"]],
  ["// compat(live): for 0.5.0.\n", ["1: compat(live) is no mark"]],
  ['// compat(live, 0.5): for 0.5.0.\nisOlderVersion(version, "0.5.0");', []],
  ["// compat(data): absent before 0.4.0.\n", []],
  ["// Listens on 10.0.5.0, with etcd 3.5.0.\n", []],
])("compat marks: the check judges %j", (text, faults) => {
  expect(faultsIn(text, ["0.5.1", "0.5.0", "0.4.0"])).toEqual(faults);
});

test("src/ keeps no deprecated name", () => {
  expect(filesIn("src", /\.ts$/).filter((path) => textOf(path).includes("@deprecated"))).toEqual(
    [],
  );
});
