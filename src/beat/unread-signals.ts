/**
 * Makes sure that a signal from `signalOrStart` is not lost when its task ends without reading it.
 *
 * `signalOrStart` also writes an entry under `deadline/`, which makes the Beat call `checkSignals`.
 * If the task has read all such signals, the entry is deleted. Otherwise it is replaced by one for
 * a later check. If the task has succeeded without reading them, it is started again. Any other end
 * is recorded under `unread/`, from where `etask doctor` reports it.
 */

import { publish } from "../base/events/events.ts";
import { createIdSource } from "../base/time/ids.ts";
import { restartFor } from "../broker/enqueue/signal-or-start.ts";
import { beginRun } from "../broker/retry/begin-run.ts";
import { del, keyUnchanged, put } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { TaskNotFoundError, TaskNotUniqueError } from "../task/failure.ts";
import { signalCheckKey, unreadKey } from "../task/keys/signal-keys.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import { mustKeepEntries, readRecords, type StoredTask } from "../task/read/task-reader.ts";
import { currentState } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { readStartSignals, type StartSignals, startsAgain } from "../task/steps/unread-signals.ts";
import type { BeatDeps } from "./leadership.ts";
import type { Park } from "./parked-checks.ts";

/** The interval of checks while the task runs or has just changed, and otherwise. */
const ACTIVE_MS = 2_000;
const QUIET_MS = 60_000;
const NOTHING = new Uint8Array();

/** Returns false if the check must be repeated. `park` suspends it until the task changes. */
export async function checkSignals(
  beat: BeatDeps,
  entry: Entry,
  id: string,
  park: Park,
): Promise<boolean> {
  const { store, clock } = beat;
  const read = await readRecords(store, id);
  // The task's records are unreadable, so it is left alone.
  if (mustKeepEntries(read)) return true;
  const { task, readRevision } = read;
  const signals = task && (await readStartSignals(store, id));
  const writes = [del(entry.key)];
  if (task && signals && signals.unread > 0) {
    const { state, at } = currentState(task.spec, task.state);
    const restarted = state === "succeeded" && (await restart(beat, task, signals));
    const isActive = state === "running" || clock.now() - at < QUIET_MS;
    const waitsForChange = !isActive && (await hasNoWork(store, task, signals));
    if (waitsForChange && park([awaitedKeyOf(id)], readRevision)) return true;
    const next = signalCheckKey(id, clock.now(), isActive ? ACTIVE_MS : QUIET_MS);
    // The clock was set back, so that the next entry would have the key of the one being deleted.
    if (next === entry.key) return false;
    writes.push(put(next, NOTHING));
    const hasEndedUnread = isFinal(state) && !restarted;
    if (hasEndedUnread) writes.push(put(unreadKey(id), NOTHING));
  } else {
    // Nothing is unread, so no further check follows, and `etask doctor` has nothing to report.
    writes.push(del(unreadKey(id)));
  }
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  const [result] = await store.commit([{ guards, writes }]);
  return result?.applied === true;
}

/** Whether a check has nothing to restart or to record until the task changes. */
async function hasNoWork(store: Store, task: StoredTask, signals: StartSignals) {
  const { state } = currentState(task.spec, task.state);
  if (state === "succeeded" && startsAgain(task.spec, signals)) return false;
  return !isFinal(state) || (await store.get(unreadKey(task.id))) !== undefined;
}

/**
 * Starts a succeeded task again, and returns whether it did. `startsAgain` prevents an endless
 * loop: it is false if the run was itself started for a signal and has read none.
 */
async function restart(beat: BeatDeps, task: StoredTask, signals: StartSignals): Promise<boolean> {
  if (!startsAgain(task.spec, signals)) return false;
  const { store, clock, random } = beat;
  const context = { clock, sequence: createIdSource(clock, random)() };
  try {
    const part = await beginRun(store, task, await restartFor(store, task.spec, signals), context);
    if (!(await store.commit([part]))[0]?.applied) return false;
    publish("etask:task:restarted", { id: task.id, name: task.spec.name, by: "beat" });
    return true;
  } catch (error) {
    // The task is gone, or another one has its unique key and a later check tries again.
    if (error instanceof TaskNotFoundError || error instanceof TaskNotUniqueError) return false;
    throw error;
  }
}
