/**
 * A loop of the Beat that "promotes" scheduled tasks: it makes them pending when their time has
 * come.
 *
 * Each scheduled task has an entry under `due/`, whose key contains its due time and its id. For
 * each entry that is due, the promoter moves the task into its queue. There are two paths:
 *
 * - A task that has not changed since its enqueue has no state record, and its entry usually
 *   contains a copy of its spec. It is promoted without a read.
 * - Any other task is read first, and so is one whose promotion by the first path was refused.
 *   `promotionPart` then decides what to do with it.
 *
 * Keys that etask did not write are skipped. Any number of promoters may run: each promotion
 * applies only if the entry and the task's state are unchanged, so one of them wins and the others
 * do nothing. If the process dies, another promoter continues; without any, entries wait.
 */

import { within } from "../base/async/within.ts";
import { keepSleepingPart } from "../broker/moves/lost-wake-ups.ts";
import { endOverdue, overdueState } from "../broker/moves/overdue.ts";
import { dropDuePart, failDuePart, promotePart } from "../broker/moves/promote.ts";
import { stayDeferredPart } from "../broker/retry/deferral.ts";
import { SpaceGauge } from "../broker/space/space-gauge.ts";
import type { Stage } from "../broker/space/stages.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { readInBatches } from "../store/bounded-reads.ts";
import type { Part } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { DEFAULT_RETENTION } from "../task/define/enqueue-options.ts";
import { type FindPublished, publishedOnce } from "../task/enqueue/published-definition.ts";
import { dueRange, dueTime, idOfDueKey } from "../task/keys/keyspace.ts";
import { DEFAULT_PRIORITY, isId, PRIORITY_MAX } from "../task/keys/names.ts";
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
export async function runPromoter(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const space = new SpaceGauge(beat.store, beat, "promoter");
  const store = space.guard(beat.store, signal);
  const untilAllowed = async (stage: Stage) => {
    while (!space.allows(stage) && !signal.aborted) {
      await within(space.nextReading() ?? Promise.resolve(), { signals: [signal] });
    }
  };
  // The stages whose entries are skipped until there is space. They keep their order.
  const skipped = new Set<Stage>();
  const skipIfNoSpace = (stage: Stage, rescan: () => void) => {
    if (skipped.has(stage) || space.allows(stage)) return;
    skipped.add(stage);
    void untilAllowed(stage).then(() => {
      skipped.delete(stage);
      rescan();
    });
  };
  const index = {
    name: "promoter",
    range: dueRange,
    timeOf: dueTime,
    priorityOf: (entry: Entry) => readOr(entry, decodeDue)?.priority ?? DEFAULT_PRIORITY,
    handle: async (entries: readonly Entry[], now: number, rescan: () => void) => {
      await untilAllowed("write");
      skipIfNoSpace("queue", rescan);
      skipIfNoSpace("continue", rescan);
      const isAllowed = (due: Entry) => skipped.size === 0 || !skipped.has(stageOf(due, now));
      return promote(store, entries.filter(isAllowed), now);
    },
  };
  await space.untilKnown();
  return runTimedIndex(beat.store, beat, index, signal);
}

/** The stage of an entry's promotion, as far as the entry shows it. */
function stageOf(due: Entry, now: number): Stage {
  // A promotion adds a state record, which makes a small task a quarter larger. So a backlog of
  // those could fill the store before any has run.
  const spec = copyIn(due, now);
  if (spec) return spec.parent === undefined ? "queue" : "continue";
  // A workflow that is being undone has the highest priority. Workers hold back any other task.
  return readOr(due, decodeDue)?.priority === PRIORITY_MAX ? "write" : "continue";
}

/** Promotes the tasks of due entries. Returns whether all entries were handled. */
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
  const remaining = ours.filter((due) => !promoted.has(due));
  return promoteRead(store, remaining, now);
}

/**
 * The copy of the spec in an entry. `undefined` if there is none, if it does not match the entry's
 * key, or if the task has expired and so must not be promoted.
 */
function copyIn(due: Entry, now: number): SpecRecord | undefined {
  const spec = readOr(due, decodeDue)?.spec;
  if (!spec || spec.id !== idOfDueKey(due.key) || spec.dueAt !== dueTime(due.key)) return undefined;
  return spec.expiresAt !== undefined && spec.expiresAt <= now ? undefined : spec;
}

/** Reads the tasks of due entries and promotes them. Returns whether all entries were handled. */
async function promoteRead(store: Store, dues: readonly Entry[], now: number): Promise<boolean> {
  const findPublished = publishedOnce(store);
  let allHandled = true;
  const decide = (due: Entry, store: Store) => promotionPart(store, due, now, findPublished);
  for await (const found of readInBatches(store, dues, decide, READS_AT_ONCE)) {
    const parts = found.filter((part) => typeof part !== "boolean");
    // Several commits may be needed, because the errors of earlier attempts may be large.
    const applied = await commitEach(store, parts);
    allHandled &&= !applied.includes(false) && !found.includes(false);
  }
  return allHandled;
}

/**
 * Reads the task of a due entry, and returns the part to commit. If there is nothing to commit,
 * returns whether the entry has been handled.
 */
async function promotionPart(
  store: Store,
  due: Entry,
  now: number,
  findPublished: FindPublished,
): Promise<Part | boolean> {
  const read = await readRecords(store, idOfDueKey(due.key) as string);
  const { task, unreadable } = read;
  // A task with a damaged state, or with records of a newer etask, keeps its entry.
  if (unreadable === "newer" || unreadable === "damaged-state") return true;
  // The spec may be damaged. If the task has no state either, it has not changed since its enqueue,
  // so it is scheduled for the time of its entry.
  const initial = toScheduled(NEVER_TAKEN, now, { dueAt: dueTime(due.key) ?? 0 });
  const state = read.state ?? (unreadable && initial);
  // An entry that contradicts its task is dropped.
  if (!waitsFor(due, task ? currentState(task.spec, task.state) : state)) {
    return dropDuePart(due, read);
  }
  if (task) {
    // A task that has missed a deadline, such as its latest start, is ended instead.
    const overdue = overdueState(task, now);
    if (overdue) return endOverdue(store, task, overdue, now, findPublished);
    // A deferred task waits for other tasks to end. Its due time is only a check.
    if (isDeferred(task.state)) return stayDeferredPart(store, task, now);
    // A workflow that waits for its steps is also only checked, and normally goes on waiting.
    return (await keepSleepingPart(store, due, task, now)) ?? promotePart(due, task, now);
  }
  // The spec is missing or damaged, so the task fails.
  const { failedMs } = DEFAULT_RETENTION;
  return failDuePart(due, read, state as StateRecord, { at: now, failedMs });
}

/** Whether a task with this state is scheduled for exactly the time of the entry. */
function waitsFor(due: Entry, state: StateRecord | undefined): boolean {
  return state?.state === "scheduled" && state.dueAt === dueTime(due.key);
}
