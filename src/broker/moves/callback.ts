/**
 * Delivers a value to a callback. A workflow creates a callback, hands its token to an outside
 * system, and waits. That system later completes the callback with the token and a value. A token
 * completes one wait, once (rule 15 in `worker/steps/engine/README.md`).
 *
 * `sendToCallback` checks the token, and stores the value as a signal to the workflow. That does
 * not complete the callback yet: only the workflow's worker accepts a value, in the commit that
 * ends the wait, and the sender waits for its answer. If the callback closes first, as on a
 * timeout, the sender takes its value back with `withdrawIfClosed`.
 *
 * A token names the workflow (`id`) and the waiting step. `own` is the step's key as it follows
 * from its name. `wait` is its current key, which differs if the step has been made to run again.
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
import { currentKey, takeForgotten } from "../../task/steps/forgotten-steps.ts";
import { decodeStep, racesIn, readRaces } from "../../task/steps/step-record.ts";
import { hasClosed } from "../../task/steps/undo.ts";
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
  /** The store key that records that the signal was sent. The worker writes its answer there. */
  readonly sentKey: string;
  readonly revision: Revision;
}

/**
 * Stores a value for an open callback, and wakes the workflow if it waits for that.
 *
 * @throws CallbackClosedError (`CALLBACK_CLOSED`), StoreBusyError or DecodeFailedError.
 */
export async function sendToCallback(
  store: Store,
  clock: Clock,
  { id, own, token, value, sequence }: CallbackValue,
): Promise<SentValue> {
  // `changeTask` reads the task, commits what `decide` returns, and repeats both after a refusal.
  let tried: Omit<SentValue, "revision"> | undefined;
  const decide = async (task: StoredTask): Promise<Decision<Revision | undefined>> => {
    // An earlier try may have been stored although its response was lost. The worker may even have
    // accepted the value since, so this check must come before that of a closed callback.
    const stored = tried && (await store.get(tried.sentKey));
    if (stored) return { answer: stored.createRevision };
    const wait = currentKey(task.spec, own);
    await requireToken(store, task, wait, token);
    const at = clock.now();
    const reason = await whyClosed(store, task, wait, at);
    if (reason) throw new CallbackClosedError(reason);
    const signal = { name: callbackSignal(wait), value, id: sequence, asks: true } as const;
    if ((await countIn(store, mailRange(id, signal.name))) >= UNREAD_MAX) {
      throw new StoreBusyError(
        `${UNREAD_MAX} values for the callback ${own} are waiting for a worker. Try again later.`,
      );
    }
    const state = currentState(task.spec, task.state);
    const { key: mailKey, writes } = signalWrites(task, state, signal, { at, sequence });
    const sentKey = keyOfSent(id, signal);
    const guards = [...taskAsRead(task), keyUnchanged(sentKey, 0)];
    tried = { id, own, wait, mailKey, sentKey };
    return { part: { guards, writes, witness: sentKey }, answer: undefined };
  };
  try {
    const { answer, revision } = await changeTask(store, id, decide);
    return { ...(tried as SentValue), revision: answer ?? revision };
  } catch (error) {
    throw error instanceof TaskNotFoundError ? new CallbackClosedError("unknown") : error;
  }
}

/**
 * Deletes an unanswered value if its callback has closed, and returns the reason. Returns
 * `undefined` if the callback is open, or the task or the answer has changed meanwhile.
 */
export async function withdrawIfClosed(
  store: Store,
  read: TaskRecords,
  { own, wait, mailKey, sentKey, revision }: SentValue,
): Promise<CallbackClosedReason | undefined> {
  const { task } = read;
  // False if the task was removed, its id was reused, or the step has been made to run again.
  const isSame = task && task.createRevision < revision && currentKey(task.spec, own) === wait;
  const reason = isSame ? await whyClosed(store, task, wait) : "unknown";
  if (!reason) return undefined;
  const guards = [...taskAsRead(read), keyUnchanged(sentKey, revision)];
  const [result] = await store.commit([{ guards, writes: [del(mailKey), del(sentKey)] }]);
  return result?.applied ? reason : undefined;
}

/**
 * Throws unless the token is right. It is derived from a random seed, which is stored as the result
 * of another step.
 */
async function requireToken(store: Store, task: StoredTask, wait: string, token: string) {
  const seed = await readStep(store, task, seedKeyOf(task.spec, wait));
  if (!isCallbackSeed(seed) || seed?.result === undefined) throw new CallbackClosedError("unknown");
  // Throws if this process lacks the codec's key to decode the seed.
  requireKey({ ...task.spec, input: seed.result }, "complete its callback");
  const given = Buffer.from(token);
  const wanted = Buffer.from(callbackToken(task.id, wait, seed.result));
  if (given.length !== wanted.length || !timingSafeEqual(given, wanted)) {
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
  wait: string,
  now?: number,
): Promise<CallbackClosedReason | undefined> {
  const [record, { steps }] = await Promise.all([
    readStep(store, task, wait),
    readRaces(store, task.id),
  ]);
  const { done, result, until = Number.POSITIVE_INFINITY } = record ?? {};
  if (done) return result === undefined ? "timed-out" : "completed";
  // The wait may have lost a race against other steps. Races whose records are discarded are
  // ignored.
  const races = new Map(steps);
  takeForgotten(task.spec, races);
  if (racesIn(races).some(({ lost }) => lost.includes(wait))) return "lost-race";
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
