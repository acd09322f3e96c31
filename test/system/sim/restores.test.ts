import { expect, test } from "vitest";
import { runSeeds, type SeedsTask } from "../../../sim/seeds.ts";
import { extent } from "../../support/extent.ts";

type Modes = Omit<SeedsTask, "first" | "count">;

/** The flag of each kind of world, and its number of seeds. */
const WORLDS = extent<[string, number][]>(
  [["hooks", 2]],
  [
    ["usual", 40],
    ["codec", 10],
    ["tags", 10],
    ["large", 6],
    ["fleet", 20],
    ["requests", 20],
    ["hooks", 16],
    ["replace", 16],
    ["cluster", 12],
  ],
);

// `npm run sim -- --restores --hooks --seed N` shows all of a failure.
test.each(WORLDS)(
  "restores: a loss is no worse than a crash in %s worlds, up to seed %d",
  { timeout: 300_000 },
  async (mode, count) => {
    const modes: Modes = { [mode]: true, restores: true };
    const { failures, faults } = await runSeeds({ ...modes, first: 1, count });
    expect(failures).toEqual([]);
    expect(faults["verdict lost"]).toBeGreaterThan(0);
  },
);

test("restores: a seed does the same twice, event by event", { tags: "long" }, async () => {
  const { failures } = await runSeeds({ restores: true, twice: true, first: 101, count: 2 });
  expect(failures).toEqual([]);
});
