import { type Applied, EtaskError } from "../base/errors.ts";
import type { LeaseId, Revision } from "./entry.ts";

/** Any failure of a store. `applied` says whether a failed write may have been applied. */
export abstract class StoreError extends EtaskError {
  abstract readonly applied: Applied;
  /** The id of the one task that was to be enqueued. Enqueueing it again with this id is safe. */
  declare readonly id?: string;
}

/** The store did not answer, or not in time. Try again, but check `applied` first. */
export class StoreUnavailableError extends StoreError {
  readonly code = "STORE_UNAVAILABLE";
  readonly applied: Applied;

  constructor(message: string, applied: Applied, cause?: unknown) {
    super(message, { cause });
    this.applied = applied;
  }
}

/** The store refuses the user or the action: wrong password, certificate or permission. */
export class StoreDeniedError extends StoreError {
  readonly code = "STORE_DENIED";
  readonly applied = "no";
}

/** The store is out of space. etcd may still have applied the write. */
export class StoreFullError extends StoreError {
  readonly code = "STORE_FULL";
  readonly applied: Applied;

  constructor(message: string, applied: Applied, cause?: unknown) {
    super(message, { cause });
    this.applied = applied;
  }
}

/** The store is nearly full and accepts no new tasks; others continue. Nothing was written. */
export class StoreNearlyFullError extends StoreError {
  readonly code = "STORE_NEARLY_FULL";
  readonly applied = "no";
}

/** Too many commits are queued already. Slow down and try again. */
export class StoreBusyError extends StoreError {
  readonly code = "STORE_BUSY";
  readonly applied = "no";
}

/** This store must not be used: it is foreign, too new, damaged, or a dangerous version. */
export class StoreRefusedError extends StoreError {
  readonly code = "STORE_REFUSED";
  readonly applied = "no";
}

/** The store object was closed. `applied` is "unknown" if a commit may have been sent before. */
export class StoreClosedError extends StoreError {
  readonly code = "STORE_CLOSED";
  readonly applied: Applied;

  constructor(message = "The store is closed.", applied: Applied = "no") {
    super(message);
    this.applied = applied;
  }
}

/** @internal By how much a commit, or one of its values, is too large. */
export interface CommitExcess {
  readonly of: "commit" | "record";
  readonly bytes: number;
  readonly bytesMax: number;
  readonly values: readonly { readonly key: string; readonly bytes: number }[];
}

/**
 * A commit breaks a rule or limit. If the rule is the store contract's, the caller has a bug; if it
 * is the server's or a proxy's, their error is the `cause`. `applied` is `"unknown"` only after an
 * earlier answer was lost.
 */
export class InvalidCommitError extends StoreError {
  readonly code = "INVALID_COMMIT";
  readonly applied: Applied;
  /** @internal Set if it exceeds a size that the store states. */
  declare excess?: CommitExcess;

  constructor(
    message: string,
    { applied = "no", cause }: { readonly applied?: Applied; readonly cause?: unknown } = {},
  ) {
    super(message, { cause });
    this.applied = applied;
  }
}

/**
 * The requested history is gone: it was compacted, or the store was restored. List the range again.
 */
export class HistoryLostError extends StoreError {
  readonly code = "HISTORY_LOST";
  readonly applied = "no";
  /** Everything below this revision is compacted; 0 if the store was restored or does not say. */
  readonly compactRevision: Revision;

  constructor(message: string, compactRevision: Revision) {
    super(message);
    this.compactRevision = compactRevision;
  }
}

/**
 * The lease has expired or was revoked. `applied` is `"unknown"` only after an earlier answer was
 * lost.
 */
export class LeaseLostError extends StoreError {
  readonly code = "LEASE_LOST";
  readonly applied: Applied;
  readonly lease: LeaseId;

  constructor(lease: LeaseId, applied: Applied = "no") {
    super(`The lease ${lease} has expired or was revoked.`);
    this.lease = lease;
    this.applied = applied;
  }
}

/** Whether the store could not be reached, or could not say what happened. */
export function isUnavailable(error: unknown): error is StoreUnavailableError | StoreFullError {
  const code = error instanceof EtaskError ? error.code : undefined;
  return code === "STORE_UNAVAILABLE" || code === "STORE_FULL";
}

/** Whether a commit that has failed with this error may have been applied. */
export function mayHaveLanded(error: unknown): boolean {
  return !(error instanceof StoreError) || error.applied === "unknown";
}

/**
 * Converts an error to one with `applied: "unknown"`, for a commit that may have been applied
 * before it, as by an earlier try whose answer was lost.
 */
export function asUnknown(error: unknown): unknown {
  const applied: Applied = "unknown";
  if (!(error instanceof StoreError) || error.applied === applied) return error;
  // Returned as it is: the code that batches commits must recognize that the store has lost writes,
  // so that it does not fail the other callers in the batch.
  if (error instanceof HistoryLostError) return error;
  // Without a cause, no copy was ever sent. With one, the server has refused only the last copy.
  if (error instanceof InvalidCommitError) {
    const { message, cause } = error;
    return cause === undefined ? error : new InvalidCommitError(message, { applied, cause });
  }
  if (error instanceof LeaseLostError) return new LeaseLostError(error.lease, applied);
  if (error instanceof StoreClosedError) return new StoreClosedError(error.message, applied);
  if (error instanceof StoreFullError) return new StoreFullError(error.message, applied, error);
  return new StoreUnavailableError(
    `An earlier copy of this commit may have been applied; the last one failed: ${error.message}`,
    applied,
    error,
  );
}

/** The error for a read that is older than a revision which the store had already reached. */
export function staleRead(readAt: number, known: number): StoreUnavailableError {
  return new StoreUnavailableError(
    `A read returned revision ${readAt}, but the store had already been at ${known}.`,
    "no",
  );
}
