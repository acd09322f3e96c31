/**
 * Deletes ended tasks from the store. An ended top-level task is listed in an index entry under
 * `expire/`. The Beat passes in the entries whose retention is over, or that exceed a queue's
 * `keep` setting.
 *
 * A task without steps is deleted from its entry alone. A workflow also has "belongings": its step
 * records and all its descendant tasks. A small workflow is deleted with them in one part (one
 * transaction). A large one loses its belongings first and its entry last, so that a later sweep
 * can finish an interrupted removal. Parts are committed in chunks, with a pause after each, so
 * other writers are not held up.
 */

import { pause, type Runtime } from "../base/async/loop.ts";
import { isEtaskError } from "../base/errors.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { COMMIT_PARTS_MAX, PART_OPS_MAX } from "../store/limits.ts";
import { del, keyUnchanged } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { idOfExpireKey, mayHaveSteps, taskKey } from "../task/keys/keyspace.ts";
import { isId } from "../task/keys/names.ts";
import { startKey } from "../task/keys/signal-keys.ts";
import { isBeingRemoved, readOr, readRecords, readTask } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import { isFinal } from "../task/records/state.ts";
import { formatOf } from "../task/records/task-format.ts";
import { readBelongings, withBelongings } from "../task/removal/belongings.ts";
import { DELETIONS_MAX, hidingWrites, removeTree } from "../task/removal/remove-tree.ts";
import { readStartSignals, startsAgain } from "../task/steps/unread-signals.ts";
import { prepareRemovalOfChildren } from "./moves/earlier-holders.ts";
import { type Removal, withFilledEntries } from "./moves/filled-entries.ts";
import { sweepParts } from "./moves/sweep.ts";

/**
 * The most deletions in one commit, which is the size of other large commits. Other writers wait
 * for a few such commits at most, which takes less than the promised 50 ms.
 */
export const SWEEP_WRITES_MAX = 400;

const CHUNK_PAUSE_MS = 5;

/** How many workflows are read in one batch. That many small ones fill half a chunk. */
const WORKFLOWS_TOGETHER = 16;
const READS_AT_ONCE = 4;

/**
 * Removes the tasks of these expire entries, those without steps first. `atOnce` chunks are in
 * flight at a time; the default of 1 lets a busy store spend little of its time on sweeping.
 * Returns the entries that this call has deleted, and throws what the store throws.
 */
export async function sweepEntries(
  store: Store,
  runtime: Runtime,
  entries: readonly Entry[],
  signal: AbortSignal,
  atOnce = 1,
): Promise<readonly Entry[]> {
  const sweep: Sweep = { store, runtime, signal, swept: new Set() };
  // The `atOnce` loops share one generator, so each item is handled once.
  const forEach = async <T>(
    items: Generator<T>,
    work: (sweep: Sweep, item: T) => Promise<void>,
  ) => {
    const loop = async () => {
      for (const item of items) {
        if (signal.aborted) return;
        await work(sweep, item);
      }
    };
    await Promise.all(Array.from({ length: atOnce }, loop));
  };
  const plain = entries.filter(({ key }) => !mayHaveSteps(key));
  const workflows = entries.filter(({ key }) => mayHaveSteps(key));
  await forEach(chunksOf(plain.map(plainRemoval)), commitChunk);
  await forEach(groupsOf(workflows, WORKFLOWS_TOGETHER), sweepWorkflows);
  return [...sweep.swept];
}

interface Sweep {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly signal: AbortSignal;
  /** The entries that have been deleted so far. */
  readonly swept: Set<Entry>;
}

async function commitChunk({ store, runtime, signal, swept }: Sweep, chunk: readonly Removal[]) {
  const results = await store.commit(await withFilledEntries(store, chunk));
  let firstPart = 0;
  for (const { entry, parts } of chunk) {
    if (results[firstPart]?.applied) swept.add(entry);
    firstPart += parts.length;
  }
  await pause(runtime, CHUNK_PAUSE_MS, signal);
}

/** Removes the workflows that fit into one part, and then the others piece by piece. */
async function sweepWorkflows(sweep: Sweep, entries: readonly Entry[]): Promise<void> {
  const { store, signal, swept } = sweep;
  const small = await readBounded(store, entries, removalInOnePart, READS_AT_ONCE);
  for (const chunk of chunksOf(small)) await commitChunk(sweep, chunk);
  const large = entries.filter((entry) => !swept.has(entry));
  const empty = async (entry: Entry, store: Store) =>
    signal.aborted ? null : removeBelongings(store, entry).catch(skipIfStoreFull);
  const emptied = await readBounded(store, large, empty, SWEEP_WRITES_MAX / DELETIONS_MAX);
  for (const chunk of chunksOf(emptied)) await commitChunk(sweep, chunk);
}

/**
 * Removes the top-level workflow of the ended task `id` at once, if that has ended with a retention
 * of 0. The workflow stays while any descendant has not ended.
 */
export async function sweepIfRetentionZero(
  store: Store,
  runtime: Runtime,
  id: string,
  signal: AbortSignal,
): Promise<void> {
  const task = await readTask(store, id);
  if (!task?.state || !isFinal(task.state.state)) return;
  const { spec, state } = task;
  if (spec.parent) return sweepIfRetentionZero(store, runtime, spec.parent.id, signal);
  if (state.expireAt !== state.at) return;
  const entry = await store.get(formatOf(spec, state, true).expireKey(state.at, id));
  if (entry) await sweepEntries(store, runtime, [entry], signal);
}

/** The part that removes a workflow with its belongings; `null` if too large, or too early. */
async function removalInOnePart(entry: Entry, store: Store): Promise<Removal | null> {
  const { key, modRevision } = entry;
  const id = idOfExpireKey(key);
  const [ownPart] = sweepParts(entry);
  if (!isId(id) || !ownPart) return null;
  const belongings = await readBelongings(store, id, PART_OPS_MAX);
  if (!belongings?.isRemovable) return null;
  // With `unique.replace`, a successor may need to know whether this workflow did its work.
  // `prepareRemovalOfChildren` stores that before the child tasks, which show it, are deleted.
  if (
    belongings.isBelowReplace &&
    !(await prepareRemovalOfChildren(store, id).catch(skipIfStoreFull))
  )
    return null;
  const hasStartSignals = belongings.keys.includes(startKey(id));
  if (hasStartSignals && (await awaitsRestart(store, id))) return null;
  // compat(data): a version without steps may have retried the task and left its entry in place. So
  // the state must still be the one that was written with the entry.
  const guards = [...ownPart.guards, keyUnchanged(taskKey(id, "state"), modRevision)];
  const whole = withBelongings({ ...ownPart, guards }, belongings);
  return whole ? { entry, parts: [whole] } : null;
}

/** Deletes a workflow's belongings. Returns the removal of the rest; `null` if that must stay. */
async function removeBelongings(store: Store, entry: Entry): Promise<Removal | null> {
  const { key, modRevision } = entry;
  const id = idOfExpireKey(key);
  if (!isId(id)) return plainRemoval(entry);
  const guards = [keyUnchanged(key, modRevision)];
  const stateKey = taskKey(id, "state");
  const stateEntry = await store.get(stateKey);
  const state = stateEntry && readOr(stateEntry, decodeState);
  const isUnreadable = stateEntry && !state;
  if (isUnreadable) return null;
  if (state && !isFinal(state.state)) {
    // compat(data): a version without steps has retried the task, so the entry is obsolete.
    await store.commit([{ guards, writes: [del(key)] }]);
    return null;
  }
  if (state?.state === "succeeded" && (await awaitsRestart(store, id))) return null;
  guards.push(keyUnchanged(stateKey, stateEntry?.modRevision ?? 0));
  const task = await readTask(store, id);
  // These writes hide the task from readers while it is half deleted. The expire entry stays until
  // the end, so the next sweep finishes an interrupted removal.
  const hiding = task && task.stateRevision === stateEntry?.modRevision ? hidingWrites(task) : [];
  if (task?.spec.replace && !(await prepareRemovalOfChildren(store, id))) return null;
  if (!(await removeTree(store, { id, guards, intent: hiding })).areBelongingsGone) return null;
  return { entry, parts: sweepParts(entry).map((part) => ({ ...part, guards })) };
}

/**
 * Skips a workflow if the store is too full for the writes that its removal needs. It stays for a
 * later sweep, and the smaller ones behind it can free space first.
 */
function skipIfStoreFull(error: unknown): null {
  if (isEtaskError(error) && error.code === "STORE_FULL") return null;
  throw error;
}

/** Whether a task has succeeded with an unread signal, so `unread-signals.ts` will restart it. */
async function awaitsRestart(store: Store, id: string): Promise<boolean> {
  const signals = await readStartSignals(store, id);
  if (signals.unread === 0) return false;
  const { task, unreadable } = await readRecords(store, id);
  if (!task) return unreadable !== undefined;
  const hasSucceeded = task.state?.state === "succeeded";
  return hasSucceeded && !isBeingRemoved(task) && startsAgain(task.spec, signals);
}

function plainRemoval(entry: Entry): Removal {
  return { entry, parts: sweepParts(entry) };
}

function* groupsOf<T>(items: readonly T[], size: number): Generator<readonly T[], void> {
  for (let from = 0; from < items.length; from += size) yield items.slice(from, from + size);
}

/** Packs removals into chunks that each fit into one commit, and skips the `null` ones. */
function* chunksOf(removals: Iterable<Removal | null>): Generator<readonly Removal[], void> {
  let chunk: Removal[] = [];
  let parts = 0;
  let keys = new Set<string>();
  for (const removal of removals) {
    if (!removal || removal.parts.length === 0) continue;
    const next = removal.parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    const isFull =
      keys.size + next.length > SWEEP_WRITES_MAX || parts + removal.parts.length > COMMIT_PARTS_MAX;
    // Two entries may name the same task, and a commit must not write a key twice.
    if (chunk.length > 0 && (isFull || next.some((key) => keys.has(key)))) {
      yield chunk;
      chunk = [];
      parts = 0;
      keys = new Set();
    }
    chunk.push(removal);
    parts += removal.parts.length;
    for (const key of next) keys.add(key);
  }
  if (chunk.length > 0) yield chunk;
}
