/** Signals that a task has not received yet. */
import { decodeJson } from "../../base/json.ts";
import type { Entry } from "../../store/store.ts";

/** `mail/{id}#{signal}/{sequence}` */
export interface MailRecord {
  readonly value?: unknown;
  /** When it was sent, by the sender's clock. */
  readonly at: number;
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not JSON. */
export function decodeMail(bytes: Uint8Array): MailRecord {
  return Object(decodeJson(bytes)) as MailRecord;
}

/** Signals in the order in which they were accepted; the keys of older versions go by clocks. */
export function inOrder(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => a.createRevision - b.createRevision);
}
