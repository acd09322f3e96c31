/**
 * Performs the writes of an open embedded store: commits, lease operations and compaction.
 * `writer.ts` sends the requests and receives the answers.
 *
 * To *judge* a part is to evaluate its guards.
 */
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { Random } from "../../base/values/random.ts";
import { COMMIT_PARTS_MAX } from "../limits.ts";
import { guardHolds, type Write } from "../part.ts";
import type { Entry } from "../store.ts";
import { makeChange, recordAt, storedRevision } from "./change.ts";
import { noteSize, requireInPlace } from "./damage.ts";
import { type TransactionFailure, transactionFailure } from "./failure.ts";
import { compactHistory, trimHistory, trimIsDue } from "./history.ts";
import { endLease, expiredLeases, extendLease, grantLease, leaseLives } from "./lease.ts";
import { type PackedKey, type PackedParts, type UnpackedPart, unpackParts } from "./packing.ts";
import { decodeEntry, decodeHead } from "./records.ts";
import type { Answer, Request, RequestRefusal, Written } from "./requests.ts";
import { snapshot, type Tables, textOf, transaction } from "./tables.ts";

/**
 * # The writing loop
 *
 * Each open store has one, in a thread of its own: user code may block the main thread, and a
 * transaction that waits for a blocked thread would hold the write lock of every process.
 *
 * **Requests** arrive in an inbox. Each iteration handles some of them in one LMDB transaction,
 * with one lock and one wait for the disk, but a revision for each commit. A commit is judged
 * before it writes anything, so a failing one leaves the transaction to the others. Answers are
 * sent in the order of the requests, once the transaction is on disk.
 *
 * **A transaction does not take all waiting requests.** After an answer, callers need about as long
 * to prepare the next request as a write takes. With everything in one transaction, this thread and
 * theirs would always wait for each other.
 *
 * **Twice a second** it checks, without writing, for expired leases and old history, and removes
 * them in separate transactions. Every process does so; whoever comes second finds nothing to do.
 *
 * **When a transaction fails** (disk full, I/O error), all its requests fail alike, and each error
 * says whether the request may have been applied. Later requests are tried as usual.
 *
 * **When the process dies**, the transaction is on disk either completely or not at all, whether or
 * not it was answered. The lock passes to another process, and others end the leases.
 */
export interface WriteLoopOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Minimum age of history before it is removed. */
  readonly historyMs: number;
  /** Called after each transaction that changed or answered something. */
  readonly onWritten: (written: Written) => void;
}

/**
 * A transaction ends with the request that reaches this many parts or bytes. That is more than one
 * full commit, so that even a full one can share its disk flush.
 */
const BATCH_PARTS = COMMIT_PARTS_MAX + 1;
const BATCH_BYTES = 4_194_304;

/** Interval of the checks for expired leases and old history, while nothing delays them. */
const CLEANUP_MS = 500;

/**
 * Every so many checks, the read locks of dead processes are cleared. Such locks keep LMDB from
 * reusing pages.
 */
const READER_CHECK_EVERY = 20;

/** Most leases ended in one transaction. */
const EXPIRED_MAX = 100;

/**
 * Runs the writes of one open store. A new one only handles requests; {@link WriteLoop.start} also
 * starts to end leases and to trim history.
 */
export class WriteLoop {
  readonly #tables: Tables;
  readonly #options: WriteLoopOptions;
  readonly #inbox: Request[] = [];
  #isScheduled = false;
  #iterations = 0;
  #closed = false;
  #cancelCleanup: CancelTimer = () => {};

  constructor(tables: Tables, options: WriteLoopOptions) {
    this.#tables = tables;
    this.#options = options;
  }

  /**
   * Starts to end leases and to trim history. The first check runs now, or a short command would
   * see the leases of dead processes.
   */
  start(): void {
    this.#removeExpired();
    this.#cancelCleanup = this.#options.clock.after(CLEANUP_MS, () => this.start());
  }

  /** Accepts requests; they are answered later, in order. */
  push(requests: readonly Request[]): void {
    for (const request of requests) this.#inbox.push(request);
    this.#schedule();
  }

  /** Answers all accepted requests, then stops. */
  close(): void {
    this.#closed = true;
    this.#cancelCleanup();
    while (this.#inbox.length > 0) this.#write();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#inbox.length === 0) return;
    this.#isScheduled = true;
    this.#options.clock.nextTurn(() => {
      this.#isScheduled = false;
      if (this.#inbox.length > 0) this.#write();
      this.#schedule();
    });
  }

  /** Runs the oldest requests in one transaction, and reports their answers. */
  #write(): void {
    const batch = this.#takeBatch();
    const { answers, changed } = this.#transact((moment) =>
      batch.map((request) => this.#handle(request, moment)),
    );
    this.#options.onWritten({
      changed,
      // A single answer is the failure of the whole transaction, which every request gets.
      answers: Array.isArray(answers) ? answers : batch.map(() => answers),
    });
  }

  #takeBatch(): Request[] {
    let count = 0;
    let parts = 0;
    let bytes = 0;
    for (const request of this.#inbox) {
      if (parts >= BATCH_PARTS || bytes >= BATCH_BYTES) break;
      count += 1;
      parts += request.op === "commit" ? request.packed.count : 1;
      bytes += requestBytes(request);
    }
    return this.#inbox.splice(0, count);
  }

  #handle(request: Request, moment: Moment): Answer {
    const tables = this.#tables;
    const done = { ok: true, result: undefined } as const;
    switch (request.op) {
      case "commit":
        return applyCommit(tables, request.packed, moment);
      case "grant": {
        const id = this.#options.random.hex(8);
        const lease = grantLease(tables, id, request.ttlMs, moment.monotonic);
        return { ok: true, result: lease };
      }
      case "keepAlive":
        if (extendLease(tables, request.lease, moment.monotonic)) return done;
        return { ok: false, failure: { code: "LEASE_LOST", lease: request.lease } };
      case "revoke":
        endLease(tables, request.lease, moment.wall);
        return done;
      case "compact": {
        const newest = storedRevision(tables);
        if (request.revision > newest)
          return { ok: false, failure: futureRevisionFailure(request, newest) };
        compactHistory(tables, request.revision);
        return done;
      }
    }
  }

  /** Runs `write` in a transaction; a failure is the answer to all its requests. */
  #transact(write: (moment: Moment) => Answer[]): {
    answers: Answer[] | Answer;
    changed: boolean;
  } {
    const { clock } = this.#options;
    try {
      return transaction(this.#tables, () => {
        // Read while holding the lock, because leases may have expired while waiting for it.
        const moment = { wall: clock.now(), monotonic: clock.monotonic() };
        // Throws if the data file was replaced, and records its size for the detection of damage.
        noteSize(this.#tables, requireInPlace(this.#tables));
        const before = storedRevision(this.#tables);
        const answers = write(moment);
        return { answers, changed: storedRevision(this.#tables) !== before };
      });
    } catch (error) {
      const failure = transactionFailure(this.#tables, error);
      // A failed transaction may have reached the disk, so watches must look for changes.
      return { answers: { ok: false, failure }, changed: true };
    }
  }

  /** Looks for expired leases and old history, and takes the write lock only if there are any. */
  #removeExpired(): void {
    const { clock, historyMs } = this.#options;
    const tables = this.#tables;
    let due: { leases: boolean; history: boolean };
    this.#iterations += 1;
    try {
      if (this.#iterations % READER_CHECK_EVERY === 0)
        snapshot(tables, () => tables.root.readerCheck());
      due = snapshot(tables, () => ({
        leases: expiredLeases(tables, clock.monotonic()).length > 0,
        history: trimIsDue(tables, clock.now(), historyMs),
      }));
    } catch {
      // Requests run into the same error and report it to their callers.
      return;
    }
    if (due.leases) this.#endLeases();
    // Not in the first check, which delays opening the store.
    if (due.history && this.#iterations > 1) this.#trim();
  }

  #endLeases(): void {
    const { changed } = this.#transact(({ wall, monotonic }) => {
      const expired = expiredLeases(this.#tables, monotonic).slice(0, EXPIRED_MAX);
      for (const lease of expired) endLease(this.#tables, lease, wall);
      return [];
    });
    if (changed) this.#options.onWritten({ changed, answers: [] });
  }

  /** Removes old history, one step per turn of the event loop so that requests run in between. */
  #trim(): void {
    if (this.#closed) return;
    let more = false;
    this.#transact(({ wall }) => {
      more = trimHistory(this.#tables, wall, this.#options.historyMs);
      return [];
    });
    if (more) this.#options.clock.nextTurn(() => this.#trim());
  }
}

/** Approximate size of a request. */
export function requestBytes(request: Request): number {
  return request.op === "commit" ? request.packed.bytes.byteLength : 0;
}

function futureRevisionFailure(
  { revision }: { revision: number },
  newest: number,
): TransactionFailure {
  const message = `revision must be a whole number from 0 to ${newest}; got ${revision}.`;
  return { code: "INVALID_OPTIONS", message };
}

/** Both clocks at the moment of a transaction: `wall` is logged, `monotonic` decides leases. */
interface Moment {
  readonly wall: number;
  readonly monotonic: number;
}

/**
 * Judges all parts, then applies those whose guards hold. Call it within a transaction. If it
 * fails, the transaction is unchanged and other commits in it are not affected.
 */
function applyCommit(tables: Tables, packed: PackedParts, moment: Moment): Answer {
  const judged = storedRevision(tables);
  const writes: Write<PackedKey>[] = [];
  const refused: RequestRefusal[] = [];
  for (const [index, part] of unpackParts(packed).entries()) {
    if (allGuardsHold(tables, part)) writes.push(...part.writes);
    else refused.push({ index, reads: part.otherwise.map((key) => entryAt(tables, key)) });
  }
  for (const write of writes) {
    if (write.op === "delete" || write.lease === undefined) continue;
    if (leaseLives(tables, write.lease, moment.monotonic)) continue;
    return { ok: false, failure: { code: "LEASE_LOST", lease: write.lease } };
  }
  const revision = makeChange(tables, writes, moment.wall);
  return { ok: true, result: { revision, judged, refused } };
}

function allGuardsHold(tables: Tables, { guards }: UnpackedPart): boolean {
  return guards.every((guard) => {
    const record = recordAt(tables, guard.key);
    return guardHolds(guard, record && decodeHead(record));
  });
}

/**
 * The entry at a key, as a copy. Posting a view of the record to the caller's thread would clone
 * the whole underlying buffer.
 */
function entryAt(tables: Tables, key: PackedKey): Entry | undefined {
  const record = recordAt(tables, key);
  return record && decodeEntry(textOf(key), new Uint8Array(record));
}
