/** I19 to I21, by the checks of the simulation. */
import { chanceFor } from "../../sim/engine/chance.ts";
import { IndexCheck } from "../../sim/lists/index-check.ts";
import { compareLists } from "../../sim/lists/list-check.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Store, WatchBatch } from "../../src/store/store.ts";
import { currentRevision } from "../../src/task/read/current-revision.ts";
import type { Row } from "./judge.ts";

const FILTERS = 6;

/** Checks the index at each revision, and the lists and counts as they are now. */
export async function listRows(
  store: Store,
  history: readonly WatchBatch[],
  seed: number,
): Promise<Row[]> {
  const index = new IndexCheck();
  for (const batch of history) index.step(batch);
  const { findings, tasks, lists, counts } = await compareLists({
    store,
    revision: await currentRevision(store),
    clock: systemClock,
    chance: chanceFor(seed, "lists"),
    filters: FILTERS,
  });
  const row = (invariant: Row["invariant"], title: string, counts: string): Row => {
    const own = [...index.findings, ...findings].filter((each) => each.invariant === invariant);
    return { invariant, title, counts, findings: own };
  };
  return [
    row("I19", "counts agree with the tasks", `${counts} counts of queues`),
    row("I20", "the index has every task", `${index.checked} changes under a whole index`),
    row("I21", "lists agree with the tasks", `${lists} lists and dry runs among ${tasks} tasks`),
  ];
}
