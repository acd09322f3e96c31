/**
 * Records *zombies*: handlers that keep running after their attempt was ended by force.
 *
 * A task with `unique.replace` must not start while a handler of the task that it replaces, or of
 * one of its steps, still runs. The state of the old task no longer shows that. So the commit that
 * ends such an attempt writes a *marker*: a key that is named after the `unique` key (the *claim*),
 * and so survives the removal of the old task. The new task looks for markers before it starts.
 *
 * Normally the worker deletes the marker when the handler has ended. A marker is stored like the
 * permit of a limit, so it is also deleted with the permits of a dead worker. A cancel with
 * `undo: false` deletes it too (`release-successor.ts`).
 *
 * The Beat may end an attempt whose worker never learns of the marker. So a marker counts only
 * while the attempt's *in-flight list* exists: the list of the tasks that the worker took in the
 * batch number `hand`, which the worker keeps until the handler has ended. The permit sweeper
 * deletes the markers that no longer count.
 */
import { digestOf } from "../../base/values/digest.ts";
import { put, type Write } from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { claimKey, zombiesPrefix } from "../../task/keys/claim-keys.ts";
import { inFlightKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { isChatTag } from "../../task/tags.ts";

type Task = Pick<SpecRecord, "id" | "name" | "parent" | "replace">;

/** A handler of task `id` that still runs in `worker`. */
export interface Zombie {
  readonly id: string;
  /** The topmost task above it, or else the task itself. */
  readonly root: string;
  readonly worker: string;
  /** Set if it was found by its marker: the keys of the marker and of its in-flight list. */
  readonly keys?: readonly string[];
}

/**
 * The claim whose next holder has to wait for the zombies of this task; for a step, that of its
 * topmost task. A chat has none, because a tool that hangs must not delay a person's next answer.
 */
export function awaitingClaim({ name, parent, replace }: Task): string | undefined {
  if (parent) return parent.claim;
  return replace && !isChatTag(replace.key) ? claimKey("unique", name, replace.key) : undefined;
}

/** The key of the marker for a running attempt; `undefined` if nobody would wait for it. */
export function zombieKey(task: Task, { worker, hand }: StateRecord): string | undefined {
  const claim = awaitingClaim(task);
  return claim && `${zombiesPrefix(claim)}${digestOf([task.id, worker, hand])}`;
}

/** The writes for a commit that ends a running attempt while its handler may go on. */
export function zombieWrites(task: Task, running: StateRecord): Write[] {
  const key = zombieKey(task, running);
  const { worker, hand } = running;
  const root = task.parent?.root ?? task.parent?.id;
  return key === undefined ? [] : [put(key, encodeRecord({ id: task.id, root, worker, hand }))];
}

/** The zombie of a marker; `undefined` if its worker is done with the attempt. */
export async function zombieOf(store: Store, marker: Entry): Promise<Zombie | undefined> {
  const { id, root, worker, hand } = readOr(marker, decodePermit) ?? {};
  if (id === undefined || worker === undefined || hand === undefined) return undefined;
  const batch = await store.get(inFlightKey(worker, hand));
  return batch && { id, root: root ?? id, worker, keys: [marker.key, batch.key] };
}

/** Finds a zombie that keeps a top-level task from starting. The task's own zombies do not. */
export async function awaitedZombie(store: Store, task: Task): Promise<Zombie | undefined> {
  const claim = awaitingClaim(task);
  if (claim === undefined) return undefined;
  for await (const { entries } of pagesOf(store, prefixRange(zombiesPrefix(claim)))) {
    for (const marker of entries) {
      const zombie = await zombieOf(store, marker);
      if (zombie && zombie.id !== task.id) return zombie;
    }
  }
  return undefined;
}
