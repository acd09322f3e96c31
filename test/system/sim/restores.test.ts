import { expect, test } from "vitest";
import { runSeeds, type SeedsTask } from "../../../sim/seeds.ts";
import { extent } from "../../support/extent.ts";

type Modes = Omit<SeedsTask, "first" | "count">;

/** The flag of each kind of world, and its number of seeds: enough for one loss at least. */
const WORLDS: [string, number][] = [
  ["usual", extent(10, 40)],
  ["codec", 10],
  ["tags", 10],
  ["large", 6],
  ["fleet", 20],
  ["requests", extent(10, 20)],
  ["hooks", extent(8, 16)],
  ["replace", extent(8, 16)],
  ["cluster", extent(4, 12)],
];

// `npm run sim -- --restores --hooks --seed N` shows all of a failure.
test.each(WORLDS)(
  "restores: a loss is no worse than a crash in %s worlds, up to seed %d",
  async (mode, count) => {
    const modes: Modes = { [mode]: true, restores: true };
    const { failures, faults } = await runSeeds({ ...modes, first: 1, count });
    expect(failures).toEqual([]);
    expect(faults["verdict lost"]).toBeGreaterThan(0);
  },
);

test("restores: a seed does the same twice, event by event", async () => {
  const { failures } = await runSeeds({ restores: true, twice: true, first: 101, count: 2 });
  expect(failures).toEqual([]);
});
