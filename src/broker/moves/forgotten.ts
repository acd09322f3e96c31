/**
 * Checks sleeping tasks in case nothing wakes them.
 *
 * The commit that records an event also wakes the task that is waiting for it. So this check finds
 * a task only after data was lost, for example in a restore from a backup. It keeps such a task
 * from sleeping for ever. A task is checked after its first minute, and then left to
 * `beat/damage-scan.ts`.
 */
import { publish } from "../../base/events/events.ts";
import { keyUnchanged, type Part } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { mailRange } from "../../task/keys/step-keys.ts";
import { readOr, readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { DISTANT_CHECK_MS, toScheduled } from "../../task/records/next-state.ts";
import type { AsleepRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { movePart } from "./move.ts";

/** Diagnosis samples the tasks that are due soon, so an overlong wait is due within this time. */
const OVERLONG_CHECK_MS = 86_400_000;

/**
 * The part that lets a task sleep on until the next check. `undefined` if it must resume now; if
 * that is because its wake-up was lost, publishes `etask:task:woken-late`.
 */
export async function sleepOnPart(
  store: Store,
  due: Entry,
  task: StoredTask,
  now: number,
): Promise<Part | undefined> {
  const { id, spec, state } = task;
  if (!state?.asleep || state.asleep.until !== undefined) return undefined;
  if (await shouldWake(store, id, state.asleep)) {
    // Usually this happened after the task was read, and woke it at the same revision.
    const asleep = await store.get(taskKey(id, "state"));
    if (asleep?.modRevision === task.stateRevision) {
      publish("etask:task:woken-late", { id, waitsFor: state.waitsFor ?? "" });
    }
    return undefined;
  }
  const guards = [keyUnchanged(due.key, due.modRevision), stateAsRead(task)];
  const ownWarnAt = spec.createdAt + (spec.warnMs ?? Number.POSITIVE_INFINITY);
  const warnAt = Math.min(ownWarnAt, state.asleep.warnAt ?? ownWarnAt);
  const dueAt = Math.min(now + DISTANT_CHECK_MS, Math.max(now, warnAt) + OVERLONG_CHECK_MS);
  const later = toScheduled(state, state.at, { dueAt, dated: state.dated });
  return movePart(spec, state, later, { guards });
}

/** Brings the check of a sleeping task forward if an event should have woken it. */
export async function wakeIfForgotten(
  store: Store,
  id: string,
  asleep: AsleepRecord,
  now: number,
): Promise<void> {
  if (asleep.until !== undefined || !(await shouldWake(store, id, asleep))) return;
  const { task } = await readRecords(store, id);
  const state = task?.state;
  if (!task || !state?.asleep || state.asleep.until !== undefined) return;
  const due = toScheduled(state, state.at, { dueAt: now, dated: state.dated });
  await store.commit([movePart(task.spec, state, due, { guards: [stateAsRead(task)] })]);
}

/** Whether there is an event that should wake the task. */
async function shouldWake(
  store: Store,
  id: string,
  { on, signals = [] }: AsleepRecord,
): Promise<boolean> {
  const states = await Promise.all(on.map((step) => store.get(taskKey(step, "state"))));
  const hasEnded = states.some((entry) => {
    const state = entry && readOr(entry, decodeState);
    return state !== undefined && isFinal(state.state);
  });
  if (hasEnded) return true;
  const mail = signals.map((signal) =>
    store.range(mailRange(id, signal), { limit: 1, keysOnly: true }),
  );
  return (await Promise.all(mail)).some(({ entries }) => entries.length > 0);
}
