/**
 * A signal that is sent twice with the same id is accepted only once. This tells a later sender
 * which value was accepted, as when two people answer the same approval.
 *
 * The store has two records of a signal: one says that its id was accepted (`sent`), and has the
 * key of the other, which holds the value. The second is deleted when the task reads the
 * signal, so the value may have to be read from the store's history.
 */

import { keyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { decodeSent, decodeUnreadSignal } from "../../task/records/signal-records.ts";
import { keyOfSent } from "./signal.ts";

/**
 * The value of the signal with this name and id; `undefined` if none was sent. Pass the `revision`
 * at which the signal was stored, if it is known.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) if the task has read it, and that revision is too old.
 */
export async function acceptedValue(
  store: Store,
  task: string,
  signal: { readonly name: string; readonly id: string },
  revision?: Revision,
): Promise<unknown> {
  const sent = await store.get(keyOfSent(task, { ...signal, value: undefined }));
  const key = sent && decodeSent(sent.value).key;
  if (!sent || key === undefined) return undefined;
  const stored = { revision: revision ?? sent.modRevision };
  const readFromHistory = async () => (await store.range(keyRange(key), stored)).entries[0];
  const entry = (await store.get(key)) ?? (await readFromHistory());
  return entry && decodeUnreadSignal(entry.value).value;
}
