/** Tells the sender of a repeated signal which value was accepted. */

import { keyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { decodeMail, decodeSent } from "../../task/records/mail.ts";
import { keyOfSent } from "./signal.ts";

/**
 * The value of the signal with this name and id, which was stored at `revision`, if that is known.
 * `undefined` if none was sent.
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
  const then = async () => (await store.range(keyRange(key), stored)).entries[0];
  const mail = (await store.get(key)) ?? (await then());
  return mail && decodeMail(mail.value).value;
}
