/** The records of signals. One exists from the sending until the workflow receives the signal. */

import { decodeJson } from "../../base/values/json.ts";
import type { Entry } from "../../store/store.ts";
import type { TaskFailure } from "../failure.ts";
import type { SpecRecord } from "./records.ts";

/** `mail/{id}#{signal}/{sequence}`: an unread signal. */
export interface UnreadSignalRecord {
  readonly value?: unknown;
  /** When it was sent, by the sender's clock. */
  readonly at: number;
  /** Set if the sender awaits an answer: the digest in the key of the {@link SentRecord}. */
  readonly ask?: string;
  /** Set if `signalOrStart` sent the signal. */
  readonly starts?: 1;
  /** Set if an event sent the signal. Its sender did not know who waits, so it may stay unread. */
  readonly event?: 1;
}

/**
 * `mail/{id}#/~start/input`: the workflow input of the last `signalOrStart`, with the limits and
 * the agent that the caller computed from that input.
 */
export interface StartRecord extends Pick<SpecRecord, "limits" | "agent"> {
  readonly value?: unknown;
  readonly at: number;
}

/**
 * `mail/{id}#/~sent/{digest}`: says that a signal with a certain name and id was accepted, so that
 * it is not accepted twice. It also holds the workflow's answer.
 */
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
export function decodeUnreadSignal(bytes: Uint8Array): UnreadSignalRecord {
  return Object(decodeJson(bytes)) as UnreadSignalRecord;
}

/**
 * Sorts signals in the order in which they were committed. compat(data): the order of their keys is
 * unreliable, because older versions put timestamps there.
 */
export function inOrder(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => a.createRevision - b.createRevision);
}
