/**
 * Returns the tasks of a vanished worker to their queues, and finds workers that have left
 * something behind.
 *
 * The tasks that a worker took are listed under `hand/{worker}/`. Every take is guarded by the
 * worker's key under `worker/`, so once that is gone, the list is complete. Each task is returned
 * by a part of its own, guarded by the attempt's fence and by the worker's absence. If a part is
 * refused, for example because a cancellation was requested meanwhile, the task is read and judged
 * again. The list is deleted only when all of its tasks are done. Which task is blamed for the
 * worker's end depends on the whole list, and on whether it says that the worker was told to stop
 * ({@link stoppingPart}). So if the rescuer dies halfway, the next one comes to the same verdict.
 *
 * Finding that a task is done relies on a read alone, and a read may be old: it may show the task
 * as it was before the worker took it. So a guarded commit first proves a revision at which the
 * worker was gone, and reads older than that do not count.
 */

import { publish } from "../../base/events.ts";
import { inLanes } from "../../base/lanes.ts";
import type { LoopWorld } from "../../base/loop.ts";
import { commitBulk, isApplied } from "../../coordination/commit-bulk.ts";
import { listAll } from "../../coordination/follower.ts";
import { del, keyAbsent, type Part } from "../../store/part.ts";
import { afterKey, type KeyRange, prefixEnd } from "../../store/range.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { decodeHand } from "../../task/decode.ts";
import { DEFAULT_RETENTION } from "../../task/enqueue-options.ts";
import {
  handRange,
  signalRange,
  taskKey,
  workerKey,
  workerOfHandKey,
  workerOfSignalKey,
} from "../../task/keyspace.ts";
import type { WorkerRecord } from "../../task/member-records.ts";
import { positionOf } from "../../task/position.ts";
import type { RetentionRecord, StateRecord } from "../../task/records.ts";
import { remembersSince } from "../../task/step-record.ts";
import { stoppingKey, strayKey } from "../../task/stopping-key.ts";
import { readOr, readRecords, type StoredTask } from "../../task/task-reader.ts";
import { readRetention } from "../queues/queue-settings.ts";
import { noteLoss } from "./note-loss.ts";
import { readParent } from "./parent-news.ts";
import { freePermitsOf } from "./permits.ts";
import { forgetHandPart, orphanPart, rescuePart } from "./rescue.ts";
import { isSuspect, type Remains } from "./suspects.ts";

const TASKS_AT_ONCE = 200;
const PARTS_AT_ONCE = 40;
const SIGNALS_AT_ONCE = 30;
const TRIES_MAX = 5;

/** The vanished worker and its rescuer. */
export interface RescueOf {
  /** The vanished worker. */
  readonly worker: string;
  /** The worker that returns its tasks. */
  readonly by: string;
  /** The record of the vanished worker, if the other one saw it alive. */
  readonly known?: WorkerRecord | undefined;
}

/** A rescue with a revision at which the worker was gone, and the tasks that it held. */
interface ProvenRescueOf extends RescueOf {
  readonly goneAt: Revision;
  readonly remains: Remains;
}

/**
 * Lists the workers that have left anything under `hand/` or `signal/`, with one short range read
 * each. A worker may be listed twice.
 */
export async function* workersWithTraces(store: Store): AsyncGenerator<string, void> {
  yield* workersUnder(store, handRange(), workerOfHandKey);
  yield* workersUnder(store, signalRange(), workerOfSignalKey);
}

async function* workersUnder(
  store: Store,
  { start, end }: KeyRange,
  workerOf: (key: string) => string | undefined,
): AsyncGenerator<string, void> {
  for (let from = start; ; ) {
    const page = await store.range({ start: from, end }, { limit: 1 });
    const [first] = page.entries;
    if (!first) return;
    const worker = workerOf(first.key);
    if (worker === undefined) from = afterKey(first.key);
    else {
      from = prefixEnd(`${start}${worker}/`);
      yield worker;
    }
  }
}

/**
 * Returns the tasks that a vanished worker still held; does nothing while the worker's key exists.
 * Publishes `etask:task:rescued` for each task.
 *
 * @throws what the store throws.
 */
export async function rescueWorker(
  store: Store,
  world: LoopWorld,
  who: RescueOf,
  signal: AbortSignal,
): Promise<void> {
  const goneAt = await goneRevision(store, who.worker);
  if (goneAt === undefined) return;
  const { entries, revision } = await listAll(store, handRange(who.worker));
  requireSince(goneAt, revision);
  const hands = readHands(entries);
  const rescue = { ...who, goneAt, remains: remainsOf(who.worker, hands) };
  // If the worker took a task twice, after a failure, two batches list it. The tasks taken last are
  // returned first: if one of them is accused, workers should find it before the others.
  const ids = [...new Set(hands.toReversed().flatMap((hand) => hand.ids))];
  let done = true;
  for (let index = 0; index < ids.length; index += TASKS_AT_ONCE) {
    if (signal.aborted) return;
    const some = ids.slice(index, index + TASKS_AT_ONCE);
    const rescues = await judgeAll(store, world, rescue, some);
    if (index === 0 && rescues.length > 0) {
      const [found, others] = [rescues.map(({ id }) => id), ids.length - some.length];
      const loss = { ...rescue, at: world.clock.now(), ids: found, count: found.length + others };
      await noteLoss(store, loss);
    }
    done = (await rescueTasks(store, world, rescue, rescues)) && done;
  }
  if (done && hands.length > 0) await freePermitsOf(store, who.worker, goneAt);
  // If some tasks kept changing, they are left to the next rescuer, which needs the whole list.
  if (done) await forgetHands(store, who.worker, hands);
  if (!signal.aborted) await clearSignals(store, who.worker);
}

/** The tasks that a worker took in one commit. */
interface Hand {
  readonly key: string;
  readonly ids: readonly string[];
}

/** Skips damaged entries, which stay for an operator to inspect. */
function readHands(entries: readonly Entry[]): Hand[] {
  return entries.flatMap((entry) => {
    const record = readOr(entry, decodeHand);
    return record ? [{ key: entry.key, ids: Object.values(record.queues).flat() }] : [];
  });
}

function remainsOf(worker: string, hands: readonly Hand[]): Remains {
  const stray = hands.find(({ key }) => key === strayKey(worker));
  const taken = hands.filter((hand) => hand.ids.length > 0 && hand !== stray);
  return {
    ...(stray && { stray: stray.ids[0] ?? "" }),
    stopping: hands.some(({ key }) => key === stoppingKey(worker)),
    count: new Set(taken.flatMap(({ ids }) => ids)).size,
    newest: taken.at(-1)?.ids ?? [],
  };
}

async function forgetHands(store: Store, worker: string, hands: readonly Hand[]): Promise<void> {
  for (let index = 0; index < hands.length; index += PARTS_AT_ONCE) {
    const some = hands.slice(index, index + PARTS_AT_ONCE);
    await store.commit(some.map(({ key }) => forgetHandPart(key, worker)));
  }
}

/** A revision at which a guard found the worker's key absent; `undefined` if the key may exist. */
async function goneRevision(store: Store, worker: string): Promise<Revision | undefined> {
  const key = workerKey(worker);
  if (await store.get(key)) return undefined;
  const [result] = await store.commit([{ guards: [keyAbsent(key)], writes: [del(key)] }]);
  return result?.applied ? result.revision : undefined;
}

/** Deletes the remaining signals of a worker that runs nothing any more. */
export async function clearSignals(store: Store, worker: string): Promise<void> {
  for (;;) {
    const { entries, more } = await store.range(signalRange(worker), { limit: SIGNALS_AT_ONCE });
    const writes = entries.map(({ key }) => del(key));
    if (writes.length > 0) await store.commit([{ guards: [], writes }]);
    if (!more) return;
  }
}

/** Returns some tasks to their queues; false if any of them kept changing. */
async function rescueTasks(
  store: Store,
  world: LoopWorld,
  who: ProvenRescueOf,
  rescues: readonly Rescue[],
): Promise<boolean> {
  let left = rescues;
  for (let tries = 0; left.length > 0 && tries < TRIES_MAX; tries += 1) {
    const refused: string[] = [];
    for (let index = 0; index < left.length; index += PARTS_AT_ONCE) {
      refused.push(...(await commit(store, who, left.slice(index, index + PARTS_AT_ONCE))));
    }
    left = await judgeAll(store, world, who, refused);
  }
  return left.length === 0;
}

interface Rescue {
  readonly id: string;
  readonly part: Part;
  readonly state: "pending" | "failed" | "cancelled";
}

/**
 * Builds one part for each task that still runs under the vanished worker, in the order of `ids`.
 */
async function judgeAll(
  store: Store,
  world: LoopWorld,
  who: ProvenRescueOf,
  ids: readonly string[],
): Promise<Rescue[]> {
  const rescues = await inLanes(ids, (id) => judge(store, world, who, id));
  return rescues.filter((rescue) => rescue !== undefined);
}

async function judge(
  store: Store,
  { clock }: LoopWorld,
  { worker, by, goneAt, remains }: ProvenRescueOf,
  id: string,
): Promise<Rescue | undefined> {
  const { task, state, stateRevision: modRevision, readRevision } = await readRecords(store, id);
  requireSince(goneAt, readRevision);
  if (state?.state !== "running" || state.worker !== worker) return undefined;
  const facts = { at: clock.now(), by, failedMs: DEFAULT_RETENTION.failedMs, remains };
  const entry = { key: taskKey(id, "state"), modRevision };
  // A task with an unreadable spec may still have a state.
  if (!task) return { id, part: orphanPart(entry, id, state, facts), state: "failed" };
  facts.failedMs = (await retentionOf(store, task)).failedMs;
  const parent = await readParent(store, task.spec);
  // The state was last written when the attempt took the task or recorded its first step, so steps
  // recorded since then are this attempt's.
  const gotOn = hasCounted(state) && (await remembersSince(store, id, modRevision, goneAt));
  return { id, ...rescuePart(entry, state, task, { ...facts, parent, gotOn }) };
}

/** Whether the steps of the lost attempt matter: only for a workflow that was lost before. */
function hasCounted({ steps, lost = 0 }: StateRecord): boolean {
  return steps === 1 && lost > 0;
}

/** Reads the queue's settings only for tasks that may end now, which are few. */
async function retentionOf(store: Store, task: StoredTask): Promise<RetentionRecord> {
  const { spec, state, cancel } = task;
  const goesOn = !cancel && !isSuspect(state ?? {});
  if (goesOn) return DEFAULT_RETENTION;
  return readRetention(store, spec, positionOf(spec, state).queue);
}

/**
 * Commits some parts; returns the ids of refused tasks, which have changed or were rescued by
 * another worker.
 */
async function commit(
  store: Store,
  { worker: from, by }: RescueOf,
  rescues: readonly Rescue[],
): Promise<string[]> {
  const parts = rescues.map(({ part }) => part);
  const { outcomes, error } = await commitBulk(store, parts);
  if (error !== undefined) throw error;
  return rescues.flatMap(({ id, state }, index) => {
    if (!isApplied(outcomes[index])) return [id];
    publish("etask:task:rescued", { id, from, by, state });
    return [];
  });
}
