/**
 * Makes delayed tasks ready when their time has come.
 *
 * Any number of promoters may run: each promotion is guarded by the due entry and the state as they
 * were read, so one of them wins and the others do nothing. If the entry contains a copy of the
 * task's spec and the task has no state, no read is needed. Otherwise, and after such a promotion
 * was refused, the task is read. The data of an entry are in its key. Foreign keys are skipped, and
 * entries that contradict their task are dropped. A task that comes due after its latest start
 * expires. A task whose spec is damaged fails. A task with a damaged state, or with records of a
 * newer etask, keeps its entry. A task that sleeps between two steps without a time of its own is
 * only checked (`broker/moves/forgotten.ts`), and so is a deferred run.
 *
 * If the process dies, another promoter continues; without any, entries wait.
 */

import { sleepOnPart } from "../broker/moves/forgotten.ts";
import { endOverdue, overdueState } from "../broker/moves/overdue.ts";
import { dropDuePart, failDuePart, promotePart } from "../broker/moves/promote.ts";
import { stayDeferredPart } from "../broker/retry/deferral.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { readInBatches } from "../store/bounded-reads.ts";
import type { Part } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { DEFAULT_RETENTION } from "../task/define/enqueue-options.ts";
import { type FindPublished, publishedOnce } from "../task/enqueue/published-definition.ts";
import { dueRange, dueTime, idOfDueKey } from "../task/keys/keyspace.ts";
import { DEFAULT_PRIORITY, isId } from "../task/keys/names.ts";
import { readOr, readRecords } from "../task/read/task-reader.ts";
import { currentState, isDeferred } from "../task/records/current.ts";
import { decodeDue } from "../task/records/decode.ts";
import { NEVER_TAKEN, toScheduled } from "../task/records/next-state.ts";
import type { SpecRecord } from "../task/records/records.ts";
import type { StateRecord } from "../task/records/state-record.ts";
import type { BeatDeps } from "./leadership.ts";
import { runTimedIndex } from "./timed-index.ts";

const READS_AT_ONCE = 32;

/** Promotes until `signal` aborts; throws what the store throws. */
export function runPromoter(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const index = {
    name: "promoter",
    range: dueRange,
    timeOf: dueTime,
    priorityOf: (entry: Entry) => readOr(entry, decodeDue)?.priority ?? DEFAULT_PRIORITY,
    handle: (entries: readonly Entry[], now: number) => promote(beat.store, entries, now),
  };
  return runTimedIndex(beat.store, beat, index, signal);
}

/** Returns whether all of them were handled. */
async function promote(store: Store, entries: readonly Entry[], now: number): Promise<boolean> {
  const ours = entries.filter(({ key }) => isId(idOfDueKey(key)));
  const copied = ours.flatMap((due) => {
    const spec = copyIn(due, now);
    if (!spec) return [];
    const task = { id: spec.id, spec, state: undefined, stateRevision: 0 };
    return [{ due, part: promotePart(due, task, now) }];
  });
  const parts = copied.map(({ part }) => part);
  const applied = await commitEach(store, parts);
  const promoted = new Set(copied.filter((_, index) => applied[index]).map(({ due }) => due));
  const left = ours.filter((due) => !promoted.has(due));
  return promoteRead(store, left, now);
}

/** The copy of the spec in the entry, if it suffices for a promotion. */
function copyIn(due: Entry, now: number): SpecRecord | undefined {
  const spec = readOr(due, decodeDue)?.spec;
  if (!spec || spec.id !== idOfDueKey(due.key) || spec.dueAt !== dueTime(due.key)) return undefined;
  return spec.expiresAt !== undefined && spec.expiresAt <= now ? undefined : spec;
}

async function promoteRead(store: Store, dues: readonly Entry[], now: number): Promise<boolean> {
  const find = publishedOnce(store);
  let done = true;
  const decide = (due: Entry, store: Store) => promotionPart(store, due, now, find);
  for await (const found of readInBatches(store, dues, decide, READS_AT_ONCE)) {
    const parts = found.filter((part) => typeof part !== "boolean");
    // Several commits may be needed, because the errors of earlier attempts may be large.
    const applied = await commitEach(store, parts);
    done &&= !applied.includes(false) && !found.includes(false);
  }
  return done;
}

/** The part to commit. If there is none: whether the entry was handled. */
async function promotionPart(
  store: Store,
  due: Entry,
  now: number,
  find: FindPublished,
): Promise<Part | boolean> {
  const read = await readRecords(store, idOfDueKey(due.key) as string);
  const { task, unreadable } = read;
  if (unreadable === "newer" || unreadable === "damaged-state") return true;
  // A task without a state has never moved, so its entry says what it waits for.
  const initial = toScheduled(NEVER_TAKEN, now, { dueAt: dueTime(due.key) ?? 0 });
  const state = read.state ?? (unreadable && initial);
  if (!waitsFor(due, task ? currentState(task.spec, task.state) : state)) {
    return dropDuePart(due, read);
  }
  if (task) {
    const overdue = overdueState(task, now);
    if (overdue) return endOverdue(store, task, overdue, now, find);
    if (isDeferred(task.state)) return stayDeferredPart(store, task, now);
    return (await sleepOnPart(store, due, task, now)) ?? promotePart(due, task, now);
  }
  const { failedMs } = DEFAULT_RETENTION;
  return failDuePart(due, read, state as StateRecord, { at: now, failedMs });
}

function waitsFor(due: Entry, state: StateRecord | undefined): boolean {
  return state?.state === "scheduled" && state.dueAt === dueTime(due.key);
}
