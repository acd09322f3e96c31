/**
 * `app.callbacks.complete`, with which a program gives a value to a workflow that waits in
 * `ctx.callback`.
 *
 * The token names the workflow and its waiting step. The value is stored like a signal, together
 * with a record for the answer (at `signalIdKey`). A worker validates the value, and writes into
 * that record whether it accepts it. `complete` watches the record until then. If the callback
 * closes first, the value is withdrawn.
 */

import type { Runtime } from "../base/async/loop.ts";
import { limitWait, waitMs } from "../base/async/wait-limit.ts";
import { within } from "../base/async/within.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { type SentValue, sendToCallback, withdrawIfClosed } from "../broker/moves/callback.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import { firstChange, ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { Epoch } from "../store/epochs.ts";
import { del } from "../store/part.ts";
import { type KeyRange, keyRange } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { CallbackClosedError } from "../task/define/callback.ts";
import type { WaitOptions } from "../task/define/handle.ts";
import { SignalRefusedError } from "../task/define/signal.ts";
import { shownFailure } from "../task/failure.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { racesRange, stepKey } from "../task/keys/step-keys.ts";
import { inputOf } from "../task/read/task-payloads.ts";
import { readOr, readRecords } from "../task/read/task-reader.ts";
import { decodeSent } from "../task/records/signal-records.ts";
import { addressOfToken } from "../task/steps/callback-token.ts";
import type { TaskServices } from "./task-services.ts";

/** Completes the waits that workflows have opened with `ctx.callback`. */
export class Callbacks {
  readonly #services: TaskServices;
  readonly #runtime: Runtime;

  /** @internal Use `app.callbacks`. */
  constructor(services: TaskServices, runtime: Runtime) {
    this.#services = services;
    this.#runtime = runtime;
  }

  /**
   * Gives a callback its value. Resolves when a worker has accepted it, which happens for at most
   * one call per token. `timeout` is 30 s by default.
   *
   * @throws CallbackClosedError (`CALLBACK_CLOSED`) for a late or second call, or a wrong token.
   * @throws SignalRefusedError (`SIGNAL_REFUSED`) for an invalid value; the callback stays open.
   * @throws WaitTimeoutError (`WAIT_TIMEOUT`) if no worker answers in time; the value stays stored.
   */
  async complete(token: string, value?: unknown, options: WaitOptions = {}): Promise<void> {
    const { store, writer, clock, payloadBytesMax, nextSequence } = this.#services;
    requireKnownKeys("callbacks.complete", options, ["timeout", "signal"]);
    if (typeof token !== "string") {
      throw new InvalidOptionsError(
        `token must be the token of ctx.callback, a string; got ${shown(token)}.`,
      );
    }
    const ms = waitMs(options.timeout ?? "30s");
    const copy = inputOf(value, payloadBytesMax, "a callback", "", "callbacks");
    const address = addressOfToken(token);
    if (!address) throw new CallbackClosedError("unknown");
    options.signal?.throwIfAborted();
    const given = { ...address, token, value: copy, sequence: nextSequence() };
    const epoch = store.epochs?.current;
    const sent = await sendToCallback(writer, clock, given, this.#services.plainGuard);

    const late = () =>
      `The workflow has not checked the value within ${ms} ms. The value stays stored, and counts ` +
      `if the workflow accepts it. To see why it has not: etask tasks why ${sent.id}`;
    using limit = limitWait({ clock, ms, signal: options.signal, late });
    const wait = () => answerTo(store, sent, epoch, limit.signal);
    // `untilAnswered` repeats the wait while the store is unavailable.
    const answered = await within(untilAnswered(wait, this.#runtime, limit.signal), {
      signals: [limit.signal],
    });
    if (!answered) throw limit.signal.reason;
    const error = readOr(answered, decodeSent)?.answer?.error;
    if (!error) return;
    // Delete the answer, so that refused values do not pile up. If this fails, the record is
    // removed with its task.
    await store.commit([{ guards: [], writes: [del(sent.sentKey)] }]).catch(() => {});
    throw new SignalRefusedError(sent.id, sent.own, shownFailure(error), "value for the callback");
  }
}

/**
 * Waits until a worker has answered the value, and returns the record with the answer. Returns
 * `undefined` once `signal` has aborted.
 *
 * @throws CallbackClosedError (`CALLBACK_CLOSED`) if there will be no answer.
 */
async function answerTo(
  store: Store,
  sent: SentValue,
  epoch: Epoch | undefined,
  signal: AbortSignal,
): Promise<Entry | undefined> {
  const { id, wait, sentKey, revision } = sent;
  // The callback can close when its step ends, the task ends, or a race is decided.
  const closingRanges = [
    keyRange(stepKey(id, wait)),
    keyRange(taskKey(id, "state")),
    racesRange(id),
  ];
  const nextChange = (after: Revision, also: readonly KeyRange[] = []) =>
    untilKeys(store, [keyRange(sentKey), ...also], { after, signal }, firstChange);
  while (!signal.aborted) {
    requireNoLoss(epoch);
    const read = await readRecords(store, id);
    const entry = await store.get(sentKey);
    requireNoLoss(epoch);
    if (!entry) {
      // The task was removed, perhaps after it had accepted the value. The store's history tells:
      // the first change of the record after the send is either the answer or the deletion.
      const next = await nextChange(revision);
      if (next?.type === "delete") throw new CallbackClosedError("unknown");
      return next?.entry;
    }
    // A change since the send is the worker's answer.
    if (entry.modRevision > revision) return entry;
    const reason = await withdrawIfClosed(store, read, sent);
    if (reason) throw new CallbackClosedError(reason);
    await nextChange(read.readRevision, closingRanges).catch(ignoreLostHistory);
  }
  return undefined;
}

/** Throws if the store has lost writes since the value was sent: the value may be gone. */
function requireNoLoss(epoch: Epoch | undefined): void {
  if (!epoch?.ended.aborted) return;
  throw new HistoryLostError(
    "The store may have lost the value in a failover or restore. Complete the callback again.",
    0,
  );
}
