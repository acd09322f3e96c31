/**
 * A safety net for workflows whose wake-up was lost.
 *
 * Normally the commit that ends a step or stores a signal also wakes the workflow that sleeps on
 * it. After a loss of data, such as a restore from a backup, the event may be stored while the
 * workflow still sleeps, and it would sleep for ever.
 *
 * So the Beat checks a sleeping workflow after its first minute ({@link keepSleepingPart}), and
 * later in the scans of `beat/damage-scan.ts` ({@link repairLostWakeUp}). Both skip a workflow that
 * has a wake-up time of its own (`asleep.until`).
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
import type { AsleepRecord, SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { movePart } from "./move.ts";

/** How far ahead a workflow is due once it has waited longer than its `warnAfter`. */
const OVERLONG_CHECK_MS = 86_400_000;

/**
 * For a task that has come due: if it is asleep and none of its events has happened, returns the
 * part that schedules its next check. Returns `undefined` if the task must resume now.
 */
export async function keepSleepingPart(
  store: Store,
  due: Entry,
  task: StoredTask,
  now: number,
): Promise<Part | undefined> {
  const { id, spec, state } = task;
  if (!state?.asleep || state.asleep.until !== undefined) return undefined;
  if (await shouldWake(store, id, state.asleep)) {
    // Usually the event came after `task` was read, and its commit has woken the task. The wake-up
    // was lost only if the state is still the one that was read.
    const stateNow = await store.get(taskKey(id, "state"));
    if (stateNow?.modRevision === task.stateRevision) {
      publish("etask:task:woken-late", { id, waitsFor: state.waitsFor ?? "" });
    }
    return undefined;
  }
  const guards = [keyUnchanged(due.key, due.modRevision), stateAsRead(task)];
  const dueAt = nextCheckAt(spec, state.asleep, now);
  // Only the due time changes. `toScheduled` would drop the flag `dated`, so it is passed on.
  const later = toScheduled(state, state.at, { dueAt, dated: state.dated });
  return movePart(spec, state, later, { guards });
}

/**
 * Normally the next check is in 30 days. But a wait that exceeds a `warnAfter` should become a
 * finding, and the diagnosis only samples tasks that are due soon. So if that happens in 3 days,
 * the next check is in 4 days, and from then on daily.
 */
function nextCheckAt({ createdAt, warnMs }: SpecRecord, asleep: AsleepRecord, now: number): number {
  const taskWarnAt = createdAt + (warnMs ?? Number.POSITIVE_INFINITY);
  const warnAt = Math.min(taskWarnAt, asleep.warnAt ?? taskWarnAt);
  return Math.min(now + DISTANT_CHECK_MS, Math.max(now, warnAt) + OVERLONG_CHECK_MS);
}

/** Makes a sleeping task due now if an event that it waits for has already happened. */
export async function repairLostWakeUp(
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

/** Whether one of the awaited steps (`on`) has ended, or one of the awaited signals is stored. */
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
  const unreadSignals = signals.map((signal) =>
    store.range(mailRange(id, signal), { limit: 1, keysOnly: true }),
  );
  return (await Promise.all(unreadSignals)).some(({ entries }) => entries.length > 0);
}
