/** Waits for the answer to a signal, which the workflow writes into the signal's own record. */

import type { Clock } from "../base/time/clock.ts";
import { untilKeys } from "../coordination/until-keys.ts";
import type { Epoch } from "../store/epochs.ts";
import { keyRange } from "../store/range.ts";
import { replay } from "../store/replay.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeSent, type SentRecord } from "../task/records/mail.ts";

const SILENCE_MS = 1_000;
const LOST =
  "The store may have lost the signal in a failover or restore. Ask again with the same id.";

/** The key of a signal's record, and the revision and epoch in which the signal was sent. */
export interface Asked {
  readonly key: string;
  readonly at: Revision;
  readonly epoch?: Epoch | undefined;
}

/**
 * Reads the answer to a signal, or with `until` waits for it; `undefined` if there is none. If the
 * task was removed meanwhile, the answer is read from the store's history.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) if the signal is gone after its epoch has ended.
 */
export async function answerUnder(
  deps: { readonly store: Store; readonly clock: Clock },
  asked: Asked,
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
    const past = { after: sentAt, until: after, silenceMs: SILENCE_MS };
    return answerAmong((await replay(store, clock, keyRange(key), past)).events);
  }
  if (answerIn(entries[0]) || !until) return answerIn(entries[0]);
  try {
    const wait = { after, signal: until };
    return await untilKeys(store, [keyRange(key)], wait, ({ events }) => answerAmong(events));
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
    return answerUnder(deps, asked, until);
  }
}
