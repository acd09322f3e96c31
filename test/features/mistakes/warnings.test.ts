import { expect, test } from "vitest";
import { userLineIn, warnOfMistake } from "../../../src/base/events/mistakes.ts";
import { defineTask } from "../../../src/index.ts";
import { ORIGIN } from "../../../src/task/define/internal-members.ts";
import { noteMistakes } from "../../support/mistakes.ts";

test("mistakes: each place is reported once", () => {
  using mistakes = noteMistakes();
  for (const at of ["a.ts:1:1", "a.ts:1:1", "a.ts:2:1"])
    warnOfMistake({ kind: "test", warning: "Write it so.", at });
  expect(mistakes.seen.map(({ at }) => at)).toEqual(["a.ts:1:1", "a.ts:2:1"]);
});

test("mistakes: the user's line is the first outside of etask, Node and libraries", () => {
  const origin = Reflect.get(defineTask({ name: "t", run() {} }), ORIGIN);
  expect(userLineIn(origin)).toMatch(/warnings\.test\.ts:\d+:\d+$/);
  const frames = [
    "node:internal/timers:1:2",
    "/app/node_modules/p/i.js:1:2",
    "async /app/a.ts:3:4",
  ];
  expect(userLineIn(frames.map((each) => `    at ${each}`).join("\n"))).toBe("/app/a.ts:3:4");
});
