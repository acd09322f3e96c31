/**
 * Records the zombies that a task with `unique.replace` waits for: handlers at or below another
 * task with its key that go on after their attempt has ended.
 *
 * The commit that ends such an attempt writes a marker under the claim, so no removal of a task
 * hides it. The worker deletes the marker when the handler has ended, and keeps the attempt's
 * in-flight list (`hand/`) until then. A marker has the record and the key family of a permit, so
 * the rescuer of a dead worker deletes it. So does a cancel with `undo: false`
 * (`release-successor.ts`).
 *
 * The Beat may end an attempt whose worker never learns of the marker. So a marker counts only
 * while that list exists, and the permit sweeper deletes the others.
 */
import { digestOf } from "../../base/values/digest.ts";
import { put, type Write } from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { claimKey, zombiesPrefix } from "../../task/keys/claim-keys.ts";
import { inFlightKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodePermit } from "../../task/records/decode-limit.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { isChatTag } from "../../task/tags.ts";

type Task = Pick<SpecRecord, "id" | "name" | "parent" | "replace">;

/** A handler of task `id` that goes on in `worker`. */
export interface Zombie {
  readonly id: string;
  /** The topmost task above it, or else the task itself. */
  readonly root: string;
  readonly worker: string;
  /**
   * If it was found by its marker: the marker and its in-flight list. It counts while both exist.
   */
  readonly keys?: readonly string[];
}

/**
 * The claim whose next holder waits for the zombies of this task. A chat has none, because a tool
 * that hangs must not keep a person from the next answer.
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

/** One of the zombies that keep a top-level task from starting. Its own do not. */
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
