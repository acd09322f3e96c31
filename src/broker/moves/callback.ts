/**
 * Delivers a value to a callback. A workflow creates a callback, hands its token to an outside
 * system, and waits. That system later completes the callback with the token and a value. A token
 * completes one wait, once.
 *
 * `sendToCallback` checks the token, and stores the value as a signal to the workflow. That does
 * not complete the callback yet: only the workflow's worker accepts a value, in the commit that
 * ends the wait, and the sender waits for its reply. If the callback closes first, as on a
 * timeout, the sender takes its value back with `withdrawIfClosed`.
 *
 * A token names the workflow, and the waiting step by the key that follows from its name
 * (`declaredKey`). The step gets another key (`waitKey`) if a retry makes it run again.
 */

import { timingSafeEqual } from "node:crypto";
import type { Clock } from "../../base/time/clock.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { countIn } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { changeTask, type Decision, taskAsRead } from "../../task/changes/change.ts";
import { requireKey } from "../../task/codec/codec.ts";
import { CallbackClosedError, type CallbackClosedReason } from "../../task/define/callback.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { mailRange, stepKey } from "../../task/keys/step-keys.ts";
import { readOr, type StoredTask, type TaskRecords } from "../../task/read/task-reader.ts";
import { currentState, generationOf } from "../../task/records/current.ts";
import {
  type CallbackAddress,
  callbackSignal,
  callbackToken,
  isCallbackSeed,
  seedKeyOf,
} from "../../task/steps/callback-token.ts";
import { currentKey, extractForgotten } from "../../task/steps/forgotten-steps.ts";
import { decodeStep, racesIn, readRaces } from "../../task/steps/step-record.ts";
import { hasClosed } from "../../task/steps/undo.ts";
import type { PlainGuard } from "../definitions/plain-guard.ts";
import { keyOfSent, signalWrites } from "./signal.ts";

/** Most values for one callback that may wait for the worker to read them. */
const UNREAD_MAX = 100;

/** A value for the callback of a token. */
export interface CallbackValue extends CallbackAddress {
  readonly token: string;
  readonly value: unknown;
  /** Unique for this call. */
  readonly sequence: string;
}

/** A value that is stored. */
export interface SentValue extends CallbackAddress {
  /** The current key of the waiting step. */
  readonly wait: string;
  /** The store key of the signal that has the value. */
  readonly mailKey: string;
  /** The store key that records that the signal was sent. The worker writes its reply there. */
  readonly sentKey: string;
  readonly revision: Revision;
}

/** A try to store a value. It has a `revision` if it is known to be stored. */
type SendTry = Omit<SentValue, "revision"> & { readonly revision?: Revision };

/**
 * Stores a value for an open callback, and wakes the workflow if it waits for that.
 *
 * @throws CallbackClosedError (`CALLBACK_CLOSED`), StoreBusyError or DecodeFailedError.
 */
export async function sendToCallback(
  store: Store,
  clock: Clock,
  { id, own: declaredKey, token, value, sequence }: CallbackValue,
  plainGuard?: PlainGuard,
): Promise<SentValue> {
  // `changeTask` commits what `decide` returns, and calls it again if the task has changed.
  let lastTry: SendTry | undefined;
  const decide = async (task: StoredTask): Promise<Decision<SendTry>> => {
    // The last try may have been stored although its response was lost. The worker may even have
    // accepted the value since, so this check must come before that of a closed callback.
    if (lastTry) {
      const stored = await store.get(lastTry.sentKey);
      if (stored) return { answer: { ...lastTry, revision: stored.createRevision } };
    }
    const waitKey = currentKey(task.spec, declaredKey);
    await requireToken(store, task, waitKey, token);
    if (value !== undefined) await plainGuard?.checkChange(task.spec, "complete its callback");
    const at = clock.now();
    const reason = await whyClosed(store, task, waitKey, at);
    if (reason) throw new CallbackClosedError(reason);
    // With `asks`, the worker replies to the signal.
    const signal = { name: callbackSignal(waitKey), value, id: sequence, asks: true } as const;
    if ((await countIn(store, mailRange(id, signal.name))) >= UNREAD_MAX) {
      throw new StoreBusyError(
        `${UNREAD_MAX} values for the callback ${declaredKey} are waiting for a worker. ` +
          "Try again later.",
      );
    }
    const state = currentState(task.spec, task.state);
    const { key, writes } = signalWrites(task, state, signal, { at, sequence });
    const sentKey = keyOfSent(id, signal);
    const guards = [...taskAsRead(task), keyUnchanged(sentKey, 0)];
    lastTry = { id, own: declaredKey, wait: waitKey, mailKey: key, sentKey };
    return { part: { guards, writes, witness: sentKey }, answer: lastTry };
  };
  try {
    const { answer: sent, revision } = await changeTask(store, id, decide);
    return { ...sent, revision: sent.revision ?? revision };
  } catch (error) {
    throw error instanceof TaskNotFoundError ? new CallbackClosedError("unknown") : error;
  }
}

/**
 * Deletes an unanswered value if its callback has closed, and returns the reason. Returns
 * `undefined` if the callback is open, or the task or the reply has changed meanwhile.
 */
export async function withdrawIfClosed(
  store: Store,
  read: TaskRecords,
  { own: declaredKey, wait: waitKey, mailKey: signalKey, sentKey, revision }: SentValue,
): Promise<CallbackClosedReason | undefined> {
  const { task } = read;
  // False if the task was removed, its id was reused, or the step has been made to run again.
  const isSameWait =
    task && task.createRevision < revision && currentKey(task.spec, declaredKey) === waitKey;
  const reason = isSameWait ? await whyClosed(store, task, waitKey) : "unknown";
  if (!reason) return undefined;
  const guards = [...taskAsRead(read), keyUnchanged(sentKey, revision)];
  const [result] = await store.commit([{ guards, writes: [del(signalKey), del(sentKey)] }]);
  return result?.applied ? reason : undefined;
}

/**
 * Throws unless the token is right. It is derived from a random seed, which is stored as the result
 * of another step.
 */
async function requireToken(store: Store, task: StoredTask, waitKey: string, token: string) {
  const seed = await readStep(store, task, seedKeyOf(task.spec, waitKey));
  if (!isCallbackSeed(seed) || seed?.result === undefined) throw new CallbackClosedError("unknown");
  // Throws if this process lacks the codec's key to decode the seed.
  requireKey({ ...task.spec, input: seed.result }, "complete its callback");
  const actual = Buffer.from(token);
  const expected = Buffer.from(callbackToken(task.id, waitKey, seed.result));
  if (actual.length !== expected.length || !timingSafeEqual(actual, expected)) {
    throw new CallbackClosedError("unknown");
  }
}

/**
 * Why the callback is closed according to the store; `undefined` if it is open. With `now`, it also
 * counts as closed if it is about to be: the task is being cancelled, or the timeout has passed.
 * The worker may then still accept an earlier value, but no new one is stored.
 */
async function whyClosed(
  store: Store,
  task: StoredTask,
  waitKey: string,
  now?: number,
): Promise<CallbackClosedReason | undefined> {
  const [record, { steps }] = await Promise.all([
    readStep(store, task, waitKey),
    readRaces(store, task.id),
  ]);
  const { done, result, until = Number.POSITIVE_INFINITY } = record ?? {};
  if (done) return result === undefined ? "timed-out" : "completed";
  // The wait may have lost a race against other steps, unless a retry has discarded that race.
  const races = new Map(steps);
  extractForgotten(task.spec, races); // Removes the discarded ones.
  if (racesIn(races).some(({ lost }) => lost.includes(waitKey))) return "lost-race";
  const state = currentState(task.spec, task.state);
  if (hasClosed(state)) return "ended";
  if (now === undefined) return undefined;
  if (task.cancel) return "ended";
  // After a manual retry, which raises the task's generation, the timeout starts again.
  return now > until && generationOf(record) === generationOf(state) ? "timed-out" : undefined;
}

async function readStep(store: Store, { id }: StoredTask, key: string) {
  const entry = await store.get(stepKey(id, key));
  return entry && readOr(entry, decodeStep);
}
