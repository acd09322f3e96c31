import { expect, test } from "vitest";
import { createSmallRepo } from "./small-repo.ts";

const BUILDERS = `
  export function keyAbsent(key: string): Guard {}
  export function isFree(): Guard[] {}`;
const MOVE = `export function move() {
  return [
    keyAbsent("a"),
    keyAbsent("b"),
    ...isFree(),
  ];
}`;
const [A, B, FREE] = ["keyAbsent('a')", "keyAbsent('b')", "isFree()"].map(
  (code) => `move.ts move: ${code}`,
);

/** The places that are reported, if tests have seen these refusals. */
function reported(refusals: unknown[][][], listed: object = {}): string[] {
  const tests = [{ file: "src/move.ts", test: "a race", refusals }];
  using repo = createSmallRepo({
    "src/store/part.ts": BUILDERS,
    "src/move.ts": MOVE,
    ".cache/modules/move.js": MOVE,
    ".cache/modules/store/memory/memory-storage.js": "",
    "scripts/guards/listed.mjs": `export const OF_POSTGRES = [], LISTED = ${JSON.stringify(listed)};`,
    "judge.mjs": `
      import { judgeGuards, recordRefusals } from "./scripts/guards/refusals.mjs";
      recordRefusals("quick move", ${JSON.stringify(tests)});
      console.log(JSON.stringify(judgeGuards("quick")));`,
  });
  const failures: string[] = JSON.parse(repo.node(["judge.mjs"]).said);
  return failures.map((text) => text.split(": ")[0] as string);
}

test("guards: one that has refused only beside another is reported with its line", () => {
  expect(reported([[[A]], [[B], [FREE]]])).toEqual(["src/move.ts:4", "src/move.ts:5"]);
});

test("guards: a listed pair must have refused together, and a probe need not refuse", () => {
  const listed = { [B as string]: { with: [A] }, [FREE as string]: {} };
  expect(reported([[[A]]], listed)).toEqual(["src/move.ts:4"]);
  expect(reported([[[A]], [[A], [B]]], listed)).toEqual([]);
});

test("guards: an entry of the list whose guard is gone is reported", () => {
  const refusals = [[[A]], [[B]], [[FREE]]];
  expect(reported(refusals, { gone: {} })).toEqual(["scripts/guards/listed.mjs"]);
});
