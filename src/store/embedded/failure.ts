/**
 * Translates errors of LMDB and of the operating system into the errors of the embedded store.
 *
 * Writes normally run in a separate thread. There, `transactionFailure` describes an error as plain
 * data, and the calling thread turns that into an error object with `toError`. Its `applied` field
 * tells the caller whether the write may have taken effect. Reads are wrapped in `reading`.
 */
import { statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { type Applied, InvalidOptionsError } from "../../base/errors.ts";
import type { LeaseId } from "../store.ts";
import {
  LeaseLostError,
  StoreError,
  StoreFullError,
  StoreRefusedError,
  StoreUnavailableError,
} from "../store-errors.ts";
import { requireSpace } from "./free-space.ts";
import { DATA_FILE, isBroken, type Tables, TransactionError } from "./tables.ts";

/** Why a request failed, as data, because errors lose their class on the way between threads. */
export type TransactionFailure =
  | { readonly code: "LEASE_LOST"; readonly lease: LeaseId }
  | { readonly code: "INVALID_OPTIONS" | "STORE_REFUSED"; readonly message: string }
  | {
      readonly code: "STORE_UNAVAILABLE" | "STORE_FULL";
      readonly message: string;
      readonly applied: Applied;
    };

/** Codes that mean "no space": ENOSPC, EDQUOT, EFBIG, and LMDB's map and transaction limits. */
const NO_SPACE_NUMBERS = [28, 122, 27, -30792, -30788];

/** The system's names of the first three. */
const NO_SPACE_NAMES = ["ENOSPC", "EDQUOT", "EFBIG"];

/** EIO, which LMDB also reports after a partial write. */
const IO_ERROR = 5;

const REASON_LENGTH_MAX = 200;
const RESTART_ADVICE =
  " An earlier write by this process may have failed partway: restart the process.";

/** With less free space than this, a partial write means that the disk is full. */
const SPACE_BYTES_MIN = 16_777_216;

/** The error that a caller gets for a failure. */
export function toError(failure: TransactionFailure): Error {
  switch (failure.code) {
    case "LEASE_LOST":
      return new LeaseLostError(failure.lease);
    case "INVALID_OPTIONS":
      return new InvalidOptionsError(failure.message);
    case "STORE_REFUSED":
      return new StoreRefusedError(failure.message);
    case "STORE_FULL":
      return new StoreFullError(failure.message, failure.applied);
    case "STORE_UNAVAILABLE":
      return new StoreUnavailableError(failure.message, failure.applied);
  }
}

/**
 * Classifies the error of a failed write transaction, for all requests that were in it.
 *
 * Normally nothing was applied. But an LMDB commit takes effect with its last write, that of the
 * meta page, and if that write fails, the effect is unknown. LMDB refuses all further use after
 * such a failure, which is how `isBroken` recognizes the case.
 */
export function transactionFailure(tables: Tables, error: unknown): TransactionFailure {
  const phase = error instanceof TransactionError ? error.phase : "body";
  const cause = error instanceof TransactionError ? error.cause : error;
  if (cause instanceof StoreRefusedError) return { code: cause.code, message: cause.message };
  const reason = reasonIn(cause);
  const applied = phase === "commit" && isBroken(tables) ? "unknown" : "no";
  if (isFull(tables.directory, errorNumber(cause))) {
    const message = `The disk of the embedded store is full (${reason}). Free some space.`;
    return { code: "STORE_FULL", message, applied };
  }
  const advice = phase === "begin" || applied === "unknown" ? RESTART_ADVICE : "";
  const message = `The embedded store could not write: ${reason}.${advice}`;
  return { code: "STORE_UNAVAILABLE", message, applied };
}

/**
 * Whether an error number means that the disk is full. EIO is ambiguous, so in that case the free
 * space is measured, and `requireSpace` tests whether the data file could grow.
 */
function isFull(directory: string, code: number): boolean {
  if (code !== IO_ERROR) return NO_SPACE_NUMBERS.includes(code);
  try {
    const { bavail, bsize } = statfsSync(directory);
    if (bavail * bsize < SPACE_BYTES_MIN) return true;
    requireSpace(directory, statSync(join(directory, DATA_FILE)).size);
    return false;
  } catch (error) {
    return NO_SPACE_NAMES.includes(String((error as { code?: unknown }).code));
  }
}

/**
 * Runs a read and turns LMDB's errors into errors of the store.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`), and errors of the store unchanged.
 */
export function reading<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof StoreError) throw error;
    const reason = reasonIn(error);
    const advice = reason.includes("MDB_PANIC") ? RESTART_ADVICE : "";
    const message = `The embedded store could not read: ${reason}.${advice}`;
    throw new StoreUnavailableError(message, "no", error);
  }
}

/** The error's message, truncated because LMDB may append another copy with each failure. */
function reasonIn(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).slice(0, REASON_LENGTH_MAX);
}

/** The error number of the system or of LMDB, or 0. */
function errorNumber(error: unknown): number {
  const code = error instanceof Error ? (error as { code?: unknown }).code : undefined;
  return typeof code === "number" ? code : 0;
}
