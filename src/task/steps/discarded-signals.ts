/**
 * The unread signals of a workflow that is retried with another input. They were meant for the old
 * one, so the retry discards them, except those whose senders wait for an answer.
 *
 * The retry only records that, as `signalsAfter` in the spec. The next attempt deletes them before
 * its handler runs. Their ids go with them, so that a sender can deliver them again.
 */

import { inLanes } from "../../base/async/lanes.ts";
import { listAll } from "../../coordination/follower.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { sentRange, signalsRange } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeMail, decodeSent } from "../records/mail.ts";
import type { SpecRecord } from "../records/records.ts";

/** Whether `signalsAfter` discards an unread signal. */
export function isDiscarded(signal: Entry, signalsAfter: Revision = 0): boolean {
  return signal.createRevision <= signalsAfter && readOr(signal, decodeMail)?.ask === undefined;
}

/** The discarded signals that are still stored, as of `since` or later. */
export async function discardedSignals(
  store: Store,
  id: string,
  signalsAfter: Revision,
  since: Revision,
): Promise<{ readonly entries: readonly Entry[]; readonly revision: Revision }> {
  const { entries, revision } = await listAll(store, signalsRange(id));
  requireSince(since, revision);
  return { entries: entries.filter((entry) => isDiscarded(entry, signalsAfter)), revision };
}

/** Deletes them. Any process may do so. Returns a revision as of which they are gone. */
export async function deleteDiscarded(
  store: Store,
  { id, signalsAfter }: SpecRecord,
  since: Revision,
): Promise<Revision> {
  if (signalsAfter === undefined) return since;
  const { entries, revision } = await discardedSignals(store, id, signalsAfter, since);
  if (entries.length === 0) return revision;
  const sent = await listAll(store, sentRange(id));
  requireSince(revision, sent.revision);
  const ids = new Map(sent.entries.map((entry) => [readOr(entry, decodeSent)?.key, entry.key]));
  const deleted = await inLanes(entries, async ({ key, modRevision }) => {
    const writes = [key, ids.get(key) ?? []].flat().map(del);
    const [result] = await store.commit([{ guards: [keyUnchanged(key, modRevision)], writes }]);
    return result?.revision ?? revision;
  });
  return deleted.reduce((one, other) => Math.max(one, other));
}
