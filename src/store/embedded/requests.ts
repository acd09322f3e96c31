/**
 * The messages between the embedded store's callers and its write loop, which normally runs in a
 * separate thread. Callers send {@link Request}s. The loop runs several of them in one LMDB
 * transaction, and then sends a {@link Written} with one {@link Answer} for each.
 */
import type { Entry, Lease, LeaseId, Revision } from "../store.ts";
import type { TransactionFailure } from "./failure.ts";
import type { PackedParts } from "./packing.ts";

/** The operations of the writer. Plain data, because they may be sent to another thread. */
export type Request =
  | { readonly op: "commit"; readonly packed: PackedParts }
  | { readonly op: "grant"; readonly ttlMs: number }
  | { readonly op: "keepAlive"; readonly lease: LeaseId }
  | { readonly op: "revoke"; readonly lease: LeaseId }
  | { readonly op: "compact"; readonly revision: Revision };

/** Outcome of a commit. Nearly always all parts are applied, so only the others are listed. */
export interface RequestOutcome {
  /** Revision of the writes. */
  readonly revision: Revision;
  /** The revision at which the guards were evaluated: the newest one before this commit. */
  readonly judged: Revision;
  readonly refused: readonly RequestRefusal[];
}

/** A part whose guards did not hold, by its index in the commit, with the results of its reads. */
export interface RequestRefusal {
  readonly index: number;
  readonly reads: readonly (Entry | undefined)[];
}

/** The result type of each operation. */
export interface Results {
  readonly commit: RequestOutcome;
  readonly grant: Lease;
  readonly keepAlive: undefined;
  readonly revoke: undefined;
  readonly compact: undefined;
}

/** The answer to one request. */
export type Answer =
  | { readonly ok: true; readonly result: Results[keyof Results] }
  | { readonly ok: false; readonly failure: TransactionFailure };

/** What the writing thread needs to start. */
export interface WriterOptions {
  readonly directory: string;
  readonly historyMs: number;
  /** Whether to end expired leases and to trim history. */
  readonly tend: boolean;
}

/** Messages to the writing thread, which handles them in order; `close` is the last one. */
export type ToWriter =
  { readonly kind: "requests"; readonly requests: readonly Request[] } | { readonly kind: "close" };

/** Outcome of a transaction. The writing thread also sends one when it has opened the store. */
export interface Written {
  /** Whether the store may have a newer revision. */
  readonly changed: boolean;
  /** Answers to the oldest open requests, in order. */
  readonly answers: readonly Answer[];
}
