/**
 * Sends a value to a callback, and takes it back if the callback has closed without it (rule 15 of
 * the workflow engine). Only the worker accepts a value, in the commit that ends the wait.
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

/** Most values that wait for a worker. */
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
  /** The key of the wait. */
  readonly wait: string;
  readonly mailKey: string;
  /** Where the worker answers. */
  readonly sentKey: string;
  readonly revision: Revision;
}

/** @throws CallbackClosedError (`CALLBACK_CLOSED`), StoreBusyError or DecodeFailedError. */
export async function sendToCallback(
  store: Store,
  clock: Clock,
  { id, own, token, value, sequence }: CallbackValue,
): Promise<SentValue> {
  let tried: Omit<SentValue, "revision"> | undefined;
  const decide = async (task: StoredTask): Promise<Decision<Revision | undefined>> => {
    // The store's answer may have been lost, and the worker may have accepted the value since.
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

/** Deletes a value that has no answer and will get none. Returns why, if it did. */
export async function withdrawIfClosed(
  store: Store,
  read: TaskRecords,
  { own, wait, mailKey, sentKey, revision }: SentValue,
): Promise<CallbackClosedReason | undefined> {
  const { task } = read;
  const isSame = task && task.createRevision < revision && currentKey(task.spec, own) === wait;
  const reason = isSame ? await whyClosed(store, task, wait) : "unknown";
  if (!reason) return undefined;
  const guards = [...taskAsRead(read), keyUnchanged(sentKey, revision)];
  const [result] = await store.commit([{ guards, writes: [del(mailKey), del(sentKey)] }]);
  return result?.applied ? reason : undefined;
}

async function requireToken(store: Store, task: StoredTask, wait: string, token: string) {
  const seed = await readStep(store, task, seedKeyOf(task.spec, wait));
  if (!isCallbackSeed(seed) || seed?.result === undefined) throw new CallbackClosedError("unknown");
  requireKey({ ...task.spec, input: seed.result }, "complete its callback");
  const given = Buffer.from(token);
  const wanted = Buffer.from(callbackToken(task.id, wait, seed.result));
  if (given.length !== wanted.length || !timingSafeEqual(given, wanted)) {
    throw new CallbackClosedError("unknown");
  }
}

/**
 * Why a wait is recorded as closed. With `now`, also why it is about to close: the worker may still
 * accept an earlier value then, but no new one.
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
  const races = new Map(steps);
  takeForgotten(task.spec, races);
  if (racesIn(races).some(({ lost }) => lost.includes(wait))) return "lost-race";
  const state = currentState(task.spec, task.state);
  if (hasClosed(state)) return "ended";
  if (now === undefined) return undefined;
  if (task.cancel) return "ended";
  // After a manual retry the timeout counts again.
  return now > until && generationOf(record) === generationOf(state) ? "timed-out" : undefined;
}

async function readStep(store: Store, { id }: StoredTask, key: string) {
  const entry = await store.get(stepKey(id, key));
  return entry && readOr(entry, decodeStep);
}
