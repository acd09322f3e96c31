/**
 * Reads the signals that were sent to a workflow, but that its handler has not received yet.
 *
 * Those from `signalOrStart` must not get lost: if the handler returns while one is unread, the
 * workflow normally starts again to read it. The second half of this file provides the counts for
 * that.
 */

import { PageReader } from "../../store/page-reader.ts";
import { pagesOf } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import { startKey } from "../keys/signal-keys.ts";
import { signalInKey, signalsRange } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeSpec } from "../records/decode.ts";
import type { SpecRecord } from "../records/records.ts";
import { decodeUnreadSignal, type StartRecord } from "../records/signal-records.ts";
import { isCallbackSignal } from "./callback-token.ts";

const PAGE_ENTRIES = 100;

/** An unread signal, without its value. */
export interface UnreadSignal {
  readonly name: string;
  readonly revision: Revision;
  /** It was sent by `signalOrStart`. */
  readonly starts: boolean;
  /** It was sent by an event. */
  readonly byEvent: boolean;
}

/**
 * A task's unread signals. It leaves out the values sent to callbacks, signals for an earlier task
 * with the same id, and signals that a retry with another input has discarded. The latter are those
 * up to the revision `signalsAfter`, unless their sender waits for an answer. With
 * `sampleSize`, it reads only that many keys.
 */
export async function readUnread(
  store: Store,
  id: string,
  sampleSize?: number,
): Promise<UnreadSignal[]> {
  const source = new PageReader(store);
  const unread: (UnreadSignal & { readonly asks: boolean })[] = [];
  const limit = sampleSize ?? PAGE_ENTRIES;
  for await (const { entries } of pagesOf(source, signalsRange(id), { limit })) {
    for (const entry of entries) {
      if (isCallbackSignal(signalInKey(entry.key))) continue;
      const { starts, ask, event } = readOr(entry, decodeUnreadSignal) ?? {};
      const flags = { starts: starts === 1, asks: ask !== undefined, byEvent: event === 1 };
      unread.push({ name: signalInKey(entry.key), revision: entry.createRevision, ...flags });
    }
    if (sampleSize !== undefined) break;
  }
  if (unread.length === 0) return unread;
  const spec = await store.get(taskKey(id, "spec"));
  const { signalsAfter = 0 } = (spec && readOr(spec, decodeSpec)) ?? {};
  return unread.filter(
    ({ revision, asks }) =>
      revision >= (spec?.createRevision ?? 0) && (asks || revision > signalsAfter),
  );
}

/** The unread signals that somebody has sent to this very task, and so expects it to read. */
export async function readMissed(store: Store, id: string): Promise<UnreadSignal[]> {
  return (await readUnread(store, id)).filter(({ byEvent }) => !byEvent);
}

/** What `signalOrStart` has sent to a task. */
export interface StartSignals {
  /** The revision of the last call; 0 if there was none. */
  readonly revision: Revision;
  /** The record of the last call. */
  readonly call: Partial<StartRecord> | undefined;
  /** How many of its signals the workflow has received so far, in all of its runs. */
  readonly read: number;
  readonly unread: number;
}

/** Counts the signals from `signalOrStart`. The counts are exact while no handler reads any. */
export async function readStartSignals(store: Store, id: string): Promise<StartSignals> {
  const start = await store.get(startKey(id));
  if (!start) return { revision: 0, call: undefined, read: 0, unread: 0 };
  // Each call rewrites this key, so the key's version is the number of calls.
  const { modRevision: revision, version: sent } = start;
  const all = await readUnread(store, id);
  const unread = all.filter((signal) => signal.starts && signal.revision <= revision).length;
  return { revision, call: readOr(start, decodeUnreadSignal), read: sent - unread, unread };
}

/**
 * Whether a workflow that succeeds must start again, because a signal from `signalOrStart` is
 * unread. It does not if this run was started for such a signal (`signalsRead` is the count at its
 * start) and has read none, because it would then loop forever.
 */
export function startsAgain({ signalsRead }: SpecRecord, { read, unread }: StartSignals): boolean {
  return unread > 0 && read !== signalsRead;
}
