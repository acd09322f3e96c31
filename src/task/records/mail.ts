/** Signals that a task has not received yet. */
import { decodeJson } from "../../base/json.ts";
import type { Entry } from "../../store/store.ts";
import type { TaskFailure } from "../failure.ts";

/** `mail/{id}#{signal}/{sequence}` */
export interface MailRecord {
  readonly value?: unknown;
  /** When it was sent, by the sender's clock. */
  readonly at: number;
  /** Its sender waits for an answer: the digest in the key of its {@link SentRecord}. */
  readonly ask?: string;
}

/** `mail/{id}#/~sent/{digest}` */
export interface SentRecord {
  readonly at: number;
  readonly answer?: { readonly value?: unknown; readonly error?: TaskFailure };
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not JSON. */
export function decodeSent(bytes: Uint8Array): SentRecord {
  return Object(decodeJson(bytes)) as SentRecord;
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not JSON. */
export function decodeMail(bytes: Uint8Array): MailRecord {
  return Object(decodeJson(bytes)) as MailRecord;
}

/** Signals in the order in which they were accepted; the keys of older versions go by clocks. */
export function inOrder(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => a.createRevision - b.createRevision);
}
