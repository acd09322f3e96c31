/**
 * Takes a task in the same commit that makes it ready. When the end of a step creates the next step
 * or wakes the parent, the worker that ended it runs that task at once. Otherwise each step of a
 * chain would cost two successive commits.
 *
 * If the take would be refused, so is the end, and the worker then commits the end alone. Such a
 * take has no ready entry to guard it, so after a lost answer a late copy could apply it at any
 * time, for example once a task with the same id has been removed. It is therefore always guarded
 * by the key with which a worker makes its takes void (`refused-takes.ts`).
 */
import { keyUnchanged, type Part } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { refusedKey } from "../../task/processes/stopping-key.ts";
import { type ReadyEntry, type TakeBatch, type TakerFacts, takeBatch } from "./take.ts";

/** The end of a task, with the take of the next one. */
export interface EndWithNext {
  readonly part: Part;
  /** The attempt at the next task, if the part was applied at `revision`. */
  attempt(revision: Revision): Attempt | undefined;
  /** The take alone. */
  readonly take: TakeBatch;
}

/** The ready entry that a part writes, as if it were new in the store. */
export function readiedBy({ writes }: Part): Entry | undefined {
  for (const write of writes) {
    if (write.op !== "put" || !write.key.startsWith(PREFIX.ready)) continue;
    return { key: write.key, value: write.value, createRevision: 0, modRevision: 0, version: 1 };
  }
  return undefined;
}

/**
 * Extends `end` so that it also takes `next`, as batch `hand` of a worker. Either `end` makes that
 * task ready, or it frees the permit for which the task waits.
 */
export function endWithNext(
  end: Part,
  next: ReadyEntry,
  taker: TakerFacts,
  { hand, at }: { readonly hand: number; readonly at: number },
): EndWithNext {
  const take = takeBatch(taker, hand, [next], at);
  // The entry of a task that becomes ready is never stored.
  const unstored = next.modRevision === 0 ? next.key : undefined;
  const taken = take.parts.flatMap(({ writes }) => writes).filter(({ key }) => key !== unstored);
  const notVoid = keyUnchanged(refusedKey(taker.worker), taker.refusedAt ?? 0);
  const guards = take.parts
    .flatMap((part) => part.guards)
    .filter(({ key }) => key !== unstored && key !== notVoid.key);
  const replaced = new Set([next.key, ...taken.map(({ key }) => key)]);
  const part: Part = {
    ...end,
    guards: [...new Set([...end.guards, ...guards, notVoid])],
    writes: [...end.writes.filter(({ key }) => !replaced.has(key)), ...taken],
  };
  return {
    part,
    attempt: (revision) => {
      const result = { applied: true, revision, reads: [] };
      return take.attempts([result, result])[0];
    },
    take,
  };
}
