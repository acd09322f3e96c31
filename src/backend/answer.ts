/**
 * Gets the answer for `handle.ask`, which sends a signal to a workflow and waits for its reply.
 *
 * Sending the signal creates a record for it, and the workflow's `ctx.answer` writes the answer
 * into that record. So this file reads the record, and watches it if the answer is not there yet.
 * If the task has been removed with its records, the answer is looked up in the store's history.
 */

import type { Clock } from "../base/time/clock.ts";
import { untilKeys } from "../coordination/until-keys.ts";
import type { Epoch } from "../store/epochs.ts";
import { keyRange } from "../store/range.ts";
import { replay } from "../store/replay.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeSent, type SentRecord } from "../task/records/signal-records.ts";

/** The read of the history gives up when the store has sent nothing for this long. */
const SILENCE_MS = 1_000;
const LOST =
  "The store may have lost the signal in a failover or restore. Ask again with the same id.";

/** A signal that was sent. */
export interface SentSignalRef {
  /** The key of the signal's record. */
  readonly key: string;
  /** The revision at which the signal was sent. */
  readonly at: Revision;
  /** The store's epoch at that time: a period that ends when the store loses writes. */
  readonly epoch?: Epoch | undefined;
}

/**
 * Waits for the answer to a signal, or for the task's end, which `untilTaskEnds` awaits. Returns
 * `undefined` if the task has ended without answering.
 */
export function answerBeforeEnd(
  deps: { readonly store: Store; readonly clock: Clock },
  asked: SentSignalRef,
  signal: AbortSignal,
  untilTaskEnds: (signal: AbortSignal) => Promise<unknown>,
): Promise<SentRecord["answer"]> {
  const decided = new AbortController();
  const until = AbortSignal.any([signal, decided.signal]);
  // The task may have answered just before it ended or was removed, so read once more then.
  const readOnce = () => readSignalAnswer(deps, asked);
  const answerAtEnd = untilTaskEnds(until).then(readOnce, async (error: unknown) => {
    const answer = error instanceof TaskNotFoundError && (await readOnce());
    return answer || Promise.reject(error);
  });
  // If the watch stops without an answer, the other wait supplies the result or the error.
  const watchedAnswer = readSignalAnswer(deps, asked, until).then(
    (answer) => answer ?? answerAtEnd,
  );
  return Promise.race([watchedAnswer, answerAtEnd]).finally(() => decided.abort());
}

/**
 * Returns the answer to a signal, or `undefined` if there is none. With `until`, waits for the
 * answer until that aborts.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) if the record is gone and the store has lost writes
 * since the signal was sent.
 */
export async function readSignalAnswer(
  deps: { readonly store: Store; readonly clock: Clock },
  asked: SentSignalRef,
  until?: AbortSignal,
): Promise<SentRecord["answer"]> {
  const { store, clock } = deps;
  const { key, at: sentAt, epoch } = asked;
  const answerIn = (entry: Entry | undefined) => entry && readOr(entry, decodeSent)?.answer;
  const answerAmong = (events: readonly WatchEvent[]) =>
    events.flatMap((each) => (each.type === "put" && answerIn(each.entry)) || [])[0];
  const { entries, revision: after } = await store.range(keyRange(key), { limit: 1 });
  if (!entries[0] && epoch?.ended.aborted) throw new HistoryLostError(LOST, 0);
  if (!entries[0]) {
    // The record is gone. Search its past changes, from the send until now.
    const past = { after: sentAt, until: after, silenceMs: SILENCE_MS };
    return answerAmong((await replay(store, clock, keyRange(key), past)).events);
  }
  if (answerIn(entries[0]) || !until) return answerIn(entries[0]);
  try {
    const wait = { after, signal: until };
    return await untilKeys(store, [keyRange(key)], wait, ({ events }) => answerAmong(events));
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
    // The watch has missed changes, so read the record again.
    return readSignalAnswer(deps, asked, until);
  }
}
