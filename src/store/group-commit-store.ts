/**
 * A wrapper around a store that merges concurrent calls of `commit` into fewer, larger commits.
 * `openStore` puts it around every driver.
 *
 * A *call* is one caller's `commit(parts)`. A *flight* is one merged commit that has been sent to
 * the store below and awaits its answer.
 */
import { isEtaskError } from "../base/errors.ts";
import { CallerContext, onBehalfOf } from "../base/events/caller-context.ts";
import { outside } from "../base/events/outside.ts";
import type { Clock } from "../base/time/clock.ts";
import { requireInteger } from "../base/values/options.ts";
import { Call, ReadyCalls, WaitingCalls } from "./commit-queue.ts";
import { KeyLocks } from "./key-locks.ts";
import {
  type AllLimits,
  checkedBytes,
  limitsOf,
  markChecked,
  TOGETHER_BYTES_MAX,
} from "./limits.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { PartResult, Store } from "./store.ts";
import {
  isUnavailable,
  StoreBusyError,
  StoreClosedError,
  StoreUnavailableError,
} from "./store-errors.ts";

/**
 * # Group commit
 *
 * A durable commit costs one fsync, however much it carries. So the calls of concurrent callers are
 * collected for one turn of the event loop and sent together. While {@link BUSY_FLIGHTS} commits
 * are in flight, calls accumulate until one of those is answered or {@link EXTRA_FLIGHT_MIN} is
 * reached: a store writes one commit after the other, so while one is being written and the next is
 * waiting, a small third one would gain nothing and cost a message. With {@link MANY_FLIGHTS} or
 * more in flight, only full commits are sent. For callers, only the latency changes.
 *
 * **A call** is *waiting for keys*, then *ready*, then *in flight*, then *settled*:
 * 1. The parts of one call stay together: they get one commit, hence one revision.
 * 2. Two calls that name a common key which one of them writes are never in the same commit, nor in
 *    flight at the same time, and keep the order of their arrival (`KeyLocks`). Keys that calls
 *    only read are shared, such as the worker's key, which guards all tasks of a worker.
 * 3. So ready calls conflict neither with each other nor with anything in flight, and are packed in
 *    order, without looking ahead. A call that waits for keys delays only those that conflict with
 *    it.
 *
 * **One bad call does not fail the others.** If a merged commit is refused for a reason that one
 * call caused, nothing of it was applied. Both halves are committed again, and so on down to the
 * single call, which gets its own answer.
 *
 * **When the store is away**, all calls of a flight fail with "unavailable". Whether they were
 * applied is not resolved here: that is the job of a resolving store below, which also keeps the
 * keys of an unresolved call from conflicting ones. Calls that have waited {@link QUEUED_MS_MAX}
 * behind a failing flight fail with it, and were surely not applied. So a caller waits at most that
 * long plus the time of one flight. Calls that only delete have a queue of their own, because
 * deletions are the way out when the store is full and puts are stuck. It allows as many flights as
 * the other one, since everything that is put is deleted one day.
 *
 * **When the process dies**, queued calls were not applied; for calls in flight nobody knows.
 *
 * **Close** refuses new commits, sends what is queued, and then closes the store below. Reads and
 * watches go on until then.
 */
export function createGroupCommitStore(store: Store, options: GroupCommitOptions): Store {
  return new GroupCommitStore(store, options);
}

/** Options of the group commit. */
export interface GroupCommitOptions {
  readonly clock: Clock;
  /**
   * Most commits in flight, 1 to 64; the same number of deleting ones may be in flight as well.
   * Default 4.
   */
  readonly flightsMax?: number;
  /**
   * Sends each commit in the async context of one of its callers, for a store whose login may need
   * that. Default false, which is cheaper.
   */
  readonly keepsContexts?: boolean;
}

/** Most queued parts; further calls get {@link StoreBusyError}. */
export const WAITING_PARTS_MAX = 100_000;

/** Most queued bytes, as counted by `partBytes`; further calls get {@link StoreBusyError}. */
export const WAITING_BYTES_MAX = 268_435_456;

/** Longest time that a call is queued while the store does not answer. */
export const QUEUED_MS_MAX = 10_000;

/** Number of commits in flight that keeps a store busy. */
const BUSY_FLIGHTS = 2;

/** Parts or bytes that justify one more commit when the store is busy. */
const EXTRA_FLIGHT_MIN = { parts: 32, bytes: 65_536 };

/** With this many commits in flight, or more, only full ones are sent. */
const MANY_FLIGHTS = 4;

/** Errors that a single part can cause for a whole commit. */
const ONE_CALLERS_FAULT: readonly string[] = [
  "HISTORY_LOST",
  "INVALID_COMMIT",
  "LEASE_LOST",
  "STORE_DENIED",
  "STORE_REFUSED",
];

class GroupCommitStore extends PassingStore {
  readonly #clock: Clock;
  readonly #limits: AllLimits;
  readonly #keepsContexts: boolean;
  readonly #keys = new KeyLocks<Call>();
  /** The ready calls that put at least one key. */
  readonly #puts: ReadyCalls;
  /** The ready calls that only delete. */
  readonly #deletes: ReadyCalls;
  /** All calls that have not been sent, whether ready or waiting for keys, oldest first. */
  readonly #waiting = new WaitingCalls();
  #flushDue = false;
  #closing: Promise<void> | undefined;
  /** Set by `close`; resolves when no call is queued or in flight. */
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(store: Store, options: GroupCommitOptions) {
    super(store);
    const flightsMax = requireInteger("flightsMax", options.flightsMax ?? 4, 1, 64);
    this.#clock = options.clock;
    this.#limits = limitsOf(store);
    this.#keepsContexts = options.keepsContexts ?? false;
    this.#puts = new ReadyCalls(BUSY_FLIGHTS, flightsMax);
    // Few callers wait for deletions, so these accumulate for longer.
    this.#deletes = new ReadyCalls(1, flightsMax);
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return new Promise((resolve, reject) => {
      const bytes = this.#admit(parts);
      const queue = parts.every(onlyDeletes) ? this.#deletes : this.#puts;
      const arrivedMs = this.#clock.monotonic();
      const context = this.#keepsContexts ? new CallerContext() : undefined;
      const facts = { parts, bytes, queue, arrivedMs, context, resolve, reject };
      const call = new Call(facts, this.#keys);
      // The constructor has requested the locks on the call's keys. If some are not granted yet,
      // the call becomes ready when the conflicting calls release them.
      this.#waiting.add(call);
      if (call.locks.awaited === 0) this.#makeReady(call);
    });
  }

  override close(): Promise<void> {
    this.#closing ??= this.#drain();
    return this.#closing;
  }

  /** Checks whether `parts` are valid and fit into the queue, and returns their bytes. */
  #admit(parts: readonly Part[]): number {
    if (this.#closing !== undefined) throw new StoreClosedError();
    const bytes = checkedBytes(parts, this.#limits);
    const waiting = this.#waiting;
    if (
      waiting.parts + parts.length > WAITING_PARTS_MAX ||
      waiting.bytes + bytes > WAITING_BYTES_MAX
    ) {
      throw new StoreBusyError(
        `${waiting.parts} parts (${waiting.bytes} bytes) are already waiting to be committed; ` +
          `the maximum is ${WAITING_PARTS_MAX} parts and ${WAITING_BYTES_MAX} bytes.`,
      );
    }
    return bytes;
  }

  readonly #makeReady = (call: Call): void => {
    call.queue.push(call);
    this.#scheduleFlush();
  };

  #scheduleFlush(): void {
    if (this.#flushDue) return;
    this.#flushDue = true;
    this.#clock.nextTurn(this.#flush);
  }

  /** Sends as many commits as are allowed and worthwhile. */
  readonly #flush = (): void => {
    this.#flushDue = false;
    for (const queue of [this.#puts, this.#deletes]) {
      queue.sentEarly = 0;
      while (queue.flights < queue.flightsMax && isWorthSending(queue, this.#limits)) {
        const batch = this.#takeBatch(queue);
        if (batch.length === 0) break;
        void this.#sendFlight(queue, batch);
      }
    }
    this.#resolveIfDrained();
  };

  /** The ready calls of a queue that fit into one commit, oldest first. */
  #takeBatch(queue: ReadyCalls): Call[] {
    const batch: Call[] = [];
    let parts = 0;
    let bytes = 0;
    const { commitPartsMax } = this.#limits;
    for (let call = queue.first; call !== undefined; call = queue.first) {
      // `#abandonOld` has rejected this call already, so only its locks remain to be released.
      if (call.abandoned) {
        queue.dropFirst();
        this.#keys.release(call.locks, call.parts, this.#makeReady);
        continue;
      }
      parts += call.parts.length;
      bytes += call.bytes;
      if (batch.length > 0 && (parts > commitPartsMax || bytes > TOGETHER_BYTES_MAX)) break;
      queue.dropFirst();
      this.#waiting.remove(call);
      batch.push(call);
    }
    return batch;
  }

  async #sendFlight(queue: ReadyCalls, batch: readonly Call[]): Promise<void> {
    queue.flights += 1;
    await this.#send(batch);
    queue.flights -= 1;
    // Under load each commit starts the next, which must not inherit this one's async context.
    if (this.#waiting.oldest) outside(() => this.#onAnswered(queue, batch));
    else this.#onAnswered(queue, batch);
  }

  #onAnswered(queue: ReadyCalls, batch: readonly Call[]): void {
    for (const call of batch) this.#keys.release(call.locks, call.parts, this.#makeReady);
    this.#sendEarly(queue);
    // Flushes in the next turn of the event loop, so that the callers who were just answered can
    // add their next calls first.
    if (queue.first !== undefined || this.#drained !== undefined) this.#scheduleFlush();
  }

  /**
   * After an answer, sends the next commit at once if it is full, so that the store works while the
   * answered callers continue. Bounded per turn of the event loop, which a fast store would
   * otherwise block.
   */
  #sendEarly(queue: ReadyCalls): void {
    if (!fillsCommit(queue, this.#limits) || queue.sentEarly >= queue.flightsMax) return;
    queue.sentEarly += 1;
    const batch = this.#takeBatch(queue);
    if (batch.length > 0) void this.#sendFlight(queue, batch);
  }

  /** Commits the calls and settles each one. Never rejects. */
  async #send(calls: readonly Call[]): Promise<void> {
    try {
      const results = await onBehalfOf(calls, () => this.below.commit(mergedParts(calls)));
      settle(calls, results);
    } catch (error) {
      if (calls.length > 1 && isEtaskError(error) && ONE_CALLERS_FAULT.includes(error.code)) {
        const half = calls.length >>> 1;
        await this.#send(calls.slice(0, half));
        await this.#send(calls.slice(half));
        return;
      }
      for (const call of calls) call.reject(error);
      if (isUnavailable(error)) this.#abandonOld(error);
    }
  }

  /** Fails calls that were queued for too long behind failing flights. */
  #abandonOld(cause: unknown): void {
    const arrivedBefore = this.#clock.monotonic() - QUEUED_MS_MAX;
    for (let call = this.#waiting.oldest; call !== undefined; call = this.#waiting.oldest) {
      if (call.arrivedMs > arrivedBefore) return;
      this.#waiting.remove(call);
      call.abandoned = true;
      call.reject(
        new StoreUnavailableError(
          `Not sent: the store did not answer earlier commits for ${QUEUED_MS_MAX} ms.`,
          "no",
          cause,
        ),
      );
    }
  }

  async #drain(): Promise<void> {
    if (!this.#idle()) {
      this.#drained = Promise.withResolvers();
      await this.#drained.promise;
    }
    await this.below.close();
  }

  #resolveIfDrained(): void {
    if (this.#idle()) this.#drained?.resolve();
  }

  #idle(): boolean {
    return (
      this.#waiting.oldest === undefined && this.#puts.flights === 0 && this.#deletes.flights === 0
    );
  }
}

function fillsCommit({ parts, bytes }: ReadyCalls, limits: AllLimits): boolean {
  return parts >= limits.commitPartsMax || bytes >= TOGETHER_BYTES_MAX;
}

function isWorthSending(queue: ReadyCalls, limits: AllLimits): boolean {
  const { flights, busyFlights, parts, bytes } = queue;
  if (flights < busyFlights) return true;
  if (flights >= MANY_FLIGHTS) return fillsCommit(queue, limits);
  return parts >= EXTRA_FLIGHT_MIN.parts || bytes >= EXTRA_FLIGHT_MIN.bytes;
}

function onlyDeletes(part: Part): boolean {
  return part.writes.every((write) => write.op === "delete");
}

function mergedParts(calls: readonly Call[]): readonly Part[] {
  const parts: Part[] = [];
  for (const call of calls) for (const part of call.parts) parts.push(part);
  // Each call was checked on arrival, their total is bounded, and their keys do not overlap.
  markChecked(parts);
  return parts;
}

/** Gives each call its own slice of the merged commit's results. */
function settle(calls: readonly Call[], results: PartResult[]): void {
  let from = 0;
  for (const call of calls) {
    const to = from + call.parts.length;
    call.resolve(calls.length === 1 ? results : results.slice(from, to));
    from = to;
  }
}
