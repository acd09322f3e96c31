import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { openFolder } from "../../../test/support/program.ts";
import { userLineIn } from "../../base/events/mistakes.ts";
import { isDroppedInSource } from "./dropped-value.ts";

const FILE = "app/(shop)/my copy (2)/tasks.mjs";

/** The position of the caret in `source`, which is saved without it. */
function positionOf(source: string, file: string): string {
  const lines = source.slice(0, source.indexOf("^")).split("\n");
  return `${file}:${lines.length}:${(lines.at(-1) ?? "").length + 1}`;
}

test.each([
  [true, "if (busy) ^snooze(1);"],
  [true, "const busy = true\r\n\r\n// wait,\r\n^snooze(1)"],
  [true, "if (a) b(); else await etask.^snooze(1);"],
  [true, "{ (0, etask_1.snooze)^(1); }"],
  [false, "const later = (0, etask_1.snooze)^(1);"],
  [false, "const later =\n  // soon\n\n  ^snooze(1);"],
  [false, "const pauses = {\n  busy: ^snooze(1),\n};"],
  [false, "const later = given\n  ?? ^snooze(1);"],
  [true, "switch (status) {\n  case 429: /* later,\n soon, */ ^snooze(1);"],
  [false, "switch (status) { case 429: return hard ? 1 : ^snooze(1); }"],
  [false, "const pauses = { default: ^snooze(1) };"],
  [false, "const pending = decide(snooze); ^await pending; return pending;"],
  [false, "const later = (given ?? snooze)^(1);"],
  [false, "const { ^later } = policyWith(snooze);"],
  [false, "work(); ^await decide(snooze)\n  .then((value) => { later = value; });"],
  [false, "work(); ^anotherFile();"],
])("dropped: %s for %j", async (isDropped, source) => {
  await using folder = await openFolder();
  const path = join(folder.path, FILE);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, source.replace("^", ""));
  for (const at of [positionOf(source, path), positionOf(source, pathToFileURL(path).href)]) {
    for (const frame of [at, `async ${at}`, `Object.run (${at})`]) {
      const stack = `Error\n    at ${frame}`;
      expect([userLineIn(stack), isDroppedInSource("snooze", stack)]).toEqual([at, isDropped]);
    }
  }
});

test("dropped: a source that cannot be read leaves the value in doubt", () => {
  const stack = "Error\n    at run (webpack-internal:///(rsc)/./tasks.ts:3:5)";
  expect(isDroppedInSource("snooze", stack)).toBe(false);
});
