/** I19 to I21, by the checks of the simulation. */
import { chanceFor } from "../../sim/engine/chance.ts";
import { IndexCheck } from "../../sim/lists/index-check.ts";
import { type Compared, compareLists } from "../../sim/lists/list-check.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Store, WatchBatch } from "../../src/store/store.ts";
import { currentRevision } from "../../src/task/read/current-revision.ts";
import { deleteDamaged } from "../record-faults.ts";
import type { Row } from "./judge.ts";

const FILTERS = 6;

/** Compares the lists and counts as they are now. Counts would include damaged entries. */
export async function compareListsNow(store: Store, seed: number): Promise<Compared> {
  await deleteDamaged(store);
  const revision = await currentRevision(store);
  const chance = chanceFor(seed, "lists");
  return compareLists({ store, revision, clock: systemClock, chance, filters: FILTERS });
}

/** Checks the index at each revision, and adds the results of the comparison. */
export function listRows(history: readonly WatchBatch[], compared: Compared): Row[] {
  const { findings, tasks, lists, counts } = compared;
  const index = new IndexCheck();
  for (const batch of history) index.step(batch);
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
