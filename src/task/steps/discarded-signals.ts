/**
 * When a workflow is retried with another input, its unread signals are discarded, because they
 * were meant for the old input. Only signals whose senders wait for an answer (`ask`) stay.
 *
 * The retry itself deletes nothing. It stores the current revision as `signalsAfter` in the task's
 * spec, and unread signals up to that revision count as discarded. The next attempt deletes them
 * before its handler runs. It also deletes the records that remember their ids, so that a sender
 * can send the same signals again.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { signalIdsRange, signalsRange } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import type { SpecRecord } from "../records/records.ts";
import { decodeSent, decodeUnreadSignal } from "../records/signal-records.ts";

/** Whether `signalsAfter` discards an unread signal. */
export function isDiscarded(signal: Entry, signalsAfter: Revision = 0): boolean {
  return (
    signal.createRevision <= signalsAfter && readOr(signal, decodeUnreadSignal)?.ask === undefined
  );
}

/** The discarded signals that are still stored. */
export async function discardedSignals(
  store: Store,
  id: string,
  signalsAfter: Revision,
): Promise<Entry[]> {
  const { entries } = await listAll(store, signalsRange(id));
  return entries.filter((entry) => isDiscarded(entry, signalsAfter));
}

/** Deletes a task's discarded signals. Any process may do so. */
export async function deleteDiscarded(
  store: Store,
  { id, signalsAfter }: SpecRecord,
): Promise<void> {
  if (signalsAfter === undefined) return;
  const entries = await discardedSignals(store, id, signalsAfter);
  if (entries.length === 0) return;
  const sent = await listAll(store, signalIdsRange(id));
  const sentKeyBySignal = new Map(
    sent.entries.map((entry) => [readOr(entry, decodeSent)?.key, entry.key]),
  );
  await mapConcurrent(entries, ({ key, modRevision }) => {
    const writes = [key, sentKeyBySignal.get(key) ?? []].flat().map(del);
    return store.commit([{ guards: [keyUnchanged(key, modRevision)], writes }]);
  });
}
