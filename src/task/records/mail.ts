/** Signals that a task has not received yet. */

import { decodeJson } from "../../base/values/json.ts";
import type { Entry } from "../../store/store.ts";
import type { TaskFailure } from "../failure.ts";
import type { SpecRecord } from "./records.ts";

/** `mail/{id}#{signal}/{sequence}` */
export interface MailRecord {
  readonly value?: unknown;
  /** When it was sent, by the sender's clock. */
  readonly at: number;
  /** Set if the sender awaits an answer: the digest in the key of the {@link SentRecord}. */
  readonly ask?: string;
  /** Set if `signalOrStart` sent the signal. */
  readonly starts?: 1;
}

/** `mail/{id}#/~start/input`: the input of the last `signalOrStart`, and what follows from it. */
export interface StartRecord extends Pick<SpecRecord, "limits" | "agent"> {
  readonly value?: unknown;
  readonly at: number;
}

/** `mail/{id}#/~sent/{digest}` */
export interface SentRecord {
  readonly at: number;
  /** The key of the signal, until it is answered. */
  readonly key?: string;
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

/**
 * Sorts signals by commit order. compat(data): key order is unreliable: older versions used
 * timestamps.
 */
export function inOrder(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => a.createRevision - b.createRevision);
}
