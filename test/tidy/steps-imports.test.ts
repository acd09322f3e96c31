import { expect, test } from "vitest";
import { cyclesIn, importsOf, readSources } from "./sources.ts";

test("the files of worker/steps have no import cycle, counting type imports", () => {
  const imports = new Map<string, string[]>();
  for (const source of readSources("src/worker/steps")) {
    const targets = importsOf(source).map(({ target }) => target);
    imports.set(source.path, targets);
  }
  // The journal imports only a type from the host, so this shows that such imports are counted.
  const engine = "src/worker/steps/engine";
  expect(imports.get(`${engine}/journal.ts`)).toContain(`${engine}/host.ts`);
  expect(cyclesIn(imports)).toEqual([]);
});
