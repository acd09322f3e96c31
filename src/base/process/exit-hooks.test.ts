import { expect, onTestFinished, test } from "vitest";
import { beforeProcessEnds, runExitHooks } from "./exit-hooks.ts";

test("last acts: all begin before the process waits for the first", () => {
  const done: string[] = [];
  for (const store of ["silent", "healthy"]) {
    const forget = beforeProcessEnds(() => {
      done.push(`send ${store}`);
      return [() => done.push(`wait ${store}`)];
    });
    onTestFinished(forget);
  }
  runExitHooks();
  expect(done).toEqual(["send silent", "send healthy", "wait silent", "wait healthy"]);
});
