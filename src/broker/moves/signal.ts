/**
 * Sends signals to workflows. The commit that stores a signal applies only if the task has not
 * ended. It writes these keys:
 *
 * - The signal itself (`unreadSignalKey`). It stays until the workflow waits for it and reads it.
 * - A record that the signal was sent, which stays after that. For a signal with an id
 *   (`keyOfSent`), it makes every repetition a no-op. For one without (`receiptKey`), it keeps a
 *   commit that is resent after a lost response from storing the signal twice.
 * - If the task sleeps and waits for this signal, the writes that wake it. If it runs, a
 *   notification, which makes it look for new signals before it sleeps.
 *
 * Unread signals are deleted with their task. But nothing in the state of a task without steps
 * shows that it has any, so the Beat checks those from time to time ({@link cleanUpUnreadSignals}).
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { IdSource } from "../../base/time/ids.ts";
import { digestOf } from "../../base/values/digest.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import { deleteRange } from "../../store/delete-range.ts";
import type { Extras } from "../../store/extras.ts";
import { keyUnchanged, put, type Write } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { actOnTask } from "../../task/changes/actions.ts";
import { type Decision, taskAsRead } from "../../task/changes/change.ts";
import { requireKey } from "../../task/codec/codec.ts";
import type { ActionOptions } from "../../task/define/action-options.ts";
import type { SendSignalOptions, Signal } from "../../task/define/signal.ts";
import { TaskEndedError, TaskNotFoundError } from "../../task/failure.ts";
import { deadlineWrite } from "../../task/indexes/deadline-entries.ts";
import { sequenceFloor, sequenceWithin } from "../../task/keys/ready-keys.ts";
import {
  mailRange,
  notificationKey,
  receiptKey,
  signalIdKey,
  unreadSignalKey,
} from "../../task/keys/step-keys.ts";
import { inputOf } from "../../task/read/task-payloads.ts";
import type { StoredTask, TaskRecords } from "../../task/read/task-reader.ts";
import { currentState, hasSteps } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { UnreadSignalRecord } from "../../task/records/signal-records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { NEWEST, WITH_STEPS } from "../../task/records/task-format.ts";
import { requireSentSignalName } from "../../task/steps/callback-token.ts";
import { deleteDiscarded } from "../../task/steps/discarded-signals.ts";
import { refuseForgottenAsks } from "../../task/steps/open-asks.ts";
import type { PlainGuard } from "../definitions/plain-guard.ts";
import { whoAndWhy } from "./cancel.ts";
import { notificationWrite, wakeWrites } from "./parent-update.ts";

const UNREAD_CHECK_MS = 300_000;
const ID_LENGTH_MAX = 200;

/** The content of a signal. */
export interface SentSignal {
  readonly name: string;
  readonly value: unknown;
  readonly id: string | undefined;
  /** Who sent the signal and why, for the task's list of actions. */
  readonly author?: ActionOptions;
  /** Its sender waits for the workflow's reply. Such a signal always has an id. */
  readonly asks?: true;
  /** It comes from `signalOrStart`. */
  readonly starts?: true;
  /** It comes from an event. */
  readonly byEvent?: true;
}

/** The key of the record which shows that a signal with this name and id was accepted. */
export function keyOfSent(task: string, signal: SentSignal): string {
  return signalIdKey(task, digestOfSent(signal));
}

function digestOfSent({ name, id }: SentSignal): string {
  return digestOf([name, id]);
}

/** Validates a signal. @throws InvalidOptionsError, NotJsonError or PayloadTooLargeError. */
export function signalOf(
  signal: Signal | string,
  value: unknown,
  options: SendSignalOptions,
  bytesMax: BytesMax,
): SentSignal {
  const name = requireSentSignalName(signal);
  requireKnownKeys("signal", options, ["id", "by", "reason", "tx"]);
  const { id } = options;
  if (id !== undefined && (typeof id !== "string" || id === "" || id.length > ID_LENGTH_MAX)) {
    throw new InvalidOptionsError(
      `The id of signal ${name} must be a string of 1 to ${ID_LENGTH_MAX} characters; got ` +
        `${shown(id)}. Use the sender's event id, or a hash of a longer value. The signal was ` +
        "not sent.",
    );
  }
  return {
    name,
    value: inputOf(value, bytesMax, `signal ${name}`, "", "signals"),
    id,
    author: whoAndWhy(options),
  };
}

interface SendingOptions {
  readonly extras?: Extras | undefined;
  readonly plainGuard?: PlainGuard | undefined;
  /** If it returns false for the task with this id, the task counts as missing. */
  readonly isMeant?: ((task: StoredTask) => boolean) | undefined;
}

/**
 * Stores a signal for a task, and wakes the task if it sleeps on it. Returns the revision at which
 * it was stored, which for a repeated id is that of the first time.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`), or TaskEndedError (`TASK_ENDED`).
 */
export async function sendSignal(
  store: Store,
  clock: Clock,
  nextSequence: IdSource,
  id: string,
  signal: SentSignal,
  { extras, plainGuard, isMeant }: SendingOptions,
): Promise<Revision> {
  const { name, id: signalId } = signal;
  const sequence = nextSequence();
  const hasId = signalId !== undefined;
  const sentRecordKey = hasId ? keyOfSent(id, signal) : receiptKey(id, sequence);
  // `actOnTask` calls `decide` again whenever the task has changed. A signal without an id cannot
  // have been sent before the first try, so that try saves the read.
  let mayBeStored = hasId;
  const decide = async (task: StoredTask): Promise<Decision<Revision | undefined>> => {
    if (isMeant?.(task) === false) throw new TaskNotFoundError(id);
    const earlier = mayBeStored
      ? await readSentAfterPurge(store, sentRecordKey, task.spec)
      : undefined;
    mayBeStored = true;
    // The signal was accepted before, unless the record is from an earlier task with the same id.
    if (earlier && earlier.modRevision >= task.createRevision) {
      // If a retry has discarded the wait that received this signal, no reply will ever come. The
      // sender is told so now, because the task's next attempt may be far away.
      if (signal.asks) await refuseForgottenAsks(store, clock, task);
      return { answer: earlier.modRevision };
    }
    const state = currentState(task.spec, task.state);
    const at = clock.now();
    if (isFinal(state.state)) {
      throw new TaskEndedError(
        `Task ${id} has already ended (${state.state}), so signal ${name} was not sent.`,
      );
    }
    if (signal.value !== undefined) {
      requireKey(task.spec, "send it a value");
      await plainGuard?.checkChange(task.spec, `send task ${id} a value`);
    }
    const writes = [...signalWrites(task, state, signal, { at, sequence }).writes];
    if (!hasId) writes.push(put(sentRecordKey, WITH_STEPS.encode({ at })));
    const guards = [...taskAsRead(task), keyUnchanged(sentRecordKey, earlier?.modRevision ?? 0)];
    return { part: { guards, writes, witness: sentRecordKey }, answer: undefined, extras };
  };
  const action = { action: "signal", at: clock.now(), ...signal.author, detail: name } as const;
  const { answer, revision } = await actOnTask(store, id, action, decide);
  return answer ?? revision;
}

/**
 * Reads the record that a signal was sent. A retry with a new input discards the signals that were
 * unread at the revision `signalsAfter`. So if the record is that old, this first deletes those
 * signals with their records, and the same signal can then be sent again.
 */
export async function readSentAfterPurge(
  store: Store,
  key: string,
  spec: SpecRecord | undefined,
): Promise<Entry | undefined> {
  const sent = await store.get(key);
  if (!spec || !sent || sent.modRevision > (spec.signalsAfter ?? 0)) return sent;
  await deleteDiscarded(store, spec);
  return store.get(key);
}

/** The writes that store a signal for a task in this state, and the key of the signal. */
export function signalWrites(
  { id, readRevision }: Pick<TaskRecords, "id" | "readRevision">,
  state: StateRecord,
  signal: SentSignal,
  { at, sequence }: { readonly at: number; readonly sequence: string },
): { readonly key: string; readonly writes: readonly Write[] } {
  const { name, value, asks, starts, byEvent } = signal;
  // Signals are read in the order of their sequences, which normally begin with a time. This one
  // begins with the revision at which the task was read, so the senders' clocks do not matter.
  const key = unreadSignalKey(id, name, sequenceWithin(sequenceFloor(readRevision), sequence));
  const record: UnreadSignalRecord = {
    ...(value !== undefined && { value }),
    at,
    ...(asks && { ask: digestOfSent(signal) }),
    ...(starts && { starts: 1 }),
    ...(byEvent && { event: 1 }),
  };
  const writes: Write[] = [put(key, WITH_STEPS.encode(record))];
  if (state.asleep?.signals?.includes(name)) writes.push(...wakeWrites(state, state.asleep, at));
  else if (state.state === "running") writes.push(notificationWrite(id, at));
  // Schedules the Beat's check. compat(data): the entry has the newest format, because an older
  // Beat would delete the signals of a task that it can no longer read by then.
  if (!hasSteps(state)) writes.push(deadlineWrite(at + UNREAD_CHECK_MS, id, NEWEST));
  if (signal.id !== undefined) {
    writes.push(put(keyOfSent(id, signal), WITH_STEPS.encode({ at, key })));
  }
  return { key, writes };
}

/**
 * The Beat's check of a task without steps. Once the task is gone, this deletes its unread signals
 * and its notification. Returns when to check again; `undefined` means never.
 */
export async function cleanUpUnreadSignals(
  store: Store,
  read: TaskRecords,
  now: number,
): Promise<number | undefined> {
  const { id, task } = read;
  const state = task && currentState(task.spec, task.state);
  if (hasSteps(state)) return undefined;
  const ranges = [mailRange(id), keyRange(notificationKey(id))];
  const pages = await Promise.all(
    ranges.map((range) => store.range(range, { limit: 1, keysOnly: true })),
  );
  if (pages.every(({ entries }) => entries.length === 0)) return undefined;
  // The task exists, so its signals stay. Even if it has ended, it may run again.
  if (task) return now + UNREAD_CHECK_MS;
  for (const range of ranges) await deleteRange(store, range, taskAsRead(read));
  return undefined;
}
