/**
 * Lets a worker end one task and take the next in a single commit.
 *
 * When the end of a step creates the next step or wakes the parent workflow, the same worker runs
 * that task at once. Otherwise each step of a chain would cost two successive commits. So this file
 * merges the end and the take into one part. If that is refused, the worker commits the end alone.
 *
 * An ordinary take is guarded by the task's ready entry, and so can apply only once. Here that
 * entry may never be stored. After a lost response, a delayed copy of the commit could therefore
 * apply at any time, for example once a task with the same id has been removed. To prevent that,
 * the merged part is always guarded by the worker's `refused` key, which the worker rewrites to
 * invalidate such copies (`refused-takes.ts`).
 */
import { keyUnchanged, type Part } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { refusedKey } from "../../task/processes/stopping-key.ts";
import { type ReadyEntry, type TakeBatch, type TakingWorker, takeBatch } from "./take.ts";

/** The end of a task, with the take of the next one. */
export interface EndWithNext {
  readonly part: Part;
  /** The attempt at the next task, if the part was applied at `revision`. */
  attempt(revision: Revision): Attempt | undefined;
  /** The take alone. */
  readonly take: TakeBatch;
}

/** The first ready entry that a part would write. Its revision is 0, as it is not stored yet. */
export function readiedBy({ writes }: Part): Entry | undefined {
  for (const write of writes) {
    if (write.op !== "put" || !write.key.startsWith(PREFIX.ready)) continue;
    return { key: write.key, value: write.value, createRevision: 0, modRevision: 0, version: 1 };
  }
  return undefined;
}

/**
 * Extends the part `end` so that it also takes the task `next`, as the worker's batch number
 * `hand`. Either `end` makes that task ready, or it frees the permit of a limit for which the task
 * waits.
 */
export function endWithNext(
  end: Part,
  next: ReadyEntry,
  taker: TakingWorker,
  { hand, at }: { readonly hand: number; readonly at: number },
): EndWithNext {
  const take = takeBatch(taker, hand, [next], at);
  // If `end` makes the task ready, its entry is never stored, so nothing may guard or delete it.
  const unstoredKey = next.modRevision === 0 ? next.key : undefined;
  const takeWrites = take.parts
    .flatMap(({ writes }) => writes)
    .filter(({ key }) => key !== unstoredKey);
  const notVoid = keyUnchanged(refusedKey(taker.worker), taker.refusedAt ?? 0);
  const guards = take.parts
    .flatMap((part) => part.guards)
    .filter(({ key }) => key !== unstoredKey && key !== notVoid.key);
  // A part may write each key only once, so the take's writes replace those of the end.
  const overriddenKeys = new Set([next.key, ...takeWrites.map(({ key }) => key)]);
  const part: Part = {
    ...end,
    guards: [...new Set([...end.guards, ...guards, notVoid])],
    writes: [...end.writes.filter(({ key }) => !overriddenKeys.has(key)), ...takeWrites],
  };
  return {
    part,
    attempt: (revision) => {
      // The batch expects two results: one for its list of taken tasks, and one for the task.
      const result = { applied: true, revision, reads: [] };
      return take.attempts([result, result])[0];
    },
    take,
  };
}
