/**
 * The data structures of the group commit (`group-commit-store.ts`), which merges the commits of
 * concurrent callers into fewer commits to the store.
 *
 * A `Call` is one caller's commit. It first waits for earlier calls that use the same keys, is then
 * *ready*, and is *in flight* once it has been sent. Every unsent call is in `WaitingCalls`, and a
 * ready one is also in a `ReadyCalls` queue. There is one queue for deletions and one for other
 * writes.
 */
import type { CallerContext } from "../base/events/caller-context.ts";
import type { KeyLocks, OwnerLocks } from "./key-locks.ts";
import type { Part } from "./part.ts";
import type { PartResult } from "./store.ts";

// Both lists are linked through the calls themselves, and a call that leaves is unlinked on both
// sides. A Set is half as fast, because its discarded hash tables keep finished calls alive through
// minor garbage collections. Links left in finished calls would have the same effect.

/** One caller's commit, from its arrival to its answer. */
export class Call {
  readonly parts: readonly Part[];
  readonly bytes: number;
  readonly arrivedMs: number;
  readonly context: CallerContext | undefined;
  /** The queue that the call joins when it is ready. */
  readonly queue: ReadyCalls;
  /** The call's locks on its keys, which order it behind earlier conflicting calls. */
  readonly locks: OwnerLocks<Call>;
  readonly resolve: (results: PartResult[]) => void;
  readonly reject: (error: unknown) => void;
  /** Whether the call was rejected while it waited, so that it must not be sent. */
  abandoned = false;
  /** The next ready call in the same queue. */
  nextReady: Call | undefined;
  /** Neighbours among the waiting calls. */
  older: Call | undefined;
  newer: Call | undefined;

  constructor(given: CallFacts, keys: KeyLocks<Call>) {
    this.parts = given.parts;
    this.bytes = given.bytes;
    this.arrivedMs = given.arrivedMs;
    this.context = given.context;
    this.queue = given.queue;
    this.resolve = given.resolve;
    this.reject = given.reject;
    this.locks = keys.lock(this, this.parts);
  }
}

/** The properties that a {@link Call} has from the start. */
export type CallFacts = Pick<
  Call,
  "parts" | "bytes" | "arrivedMs" | "context" | "queue" | "resolve" | "reject"
>;

/**
 * Ready calls, in the order in which they became ready, and the number of commits in flight that
 * carry other calls of this queue.
 */
export class ReadyCalls {
  /** Once this many commits are in flight, another one is sent only if it is large. */
  readonly busyFlights: number;
  readonly flightsMax: number;
  /** The number of commits in flight from this queue; at most `flightsMax`. */
  flights = 0;
  /** Commits that were sent at once in this turn of the event loop, not in the next one. */
  sentEarly = 0;
  first: Call | undefined;
  /** Totals of the ready calls. */
  parts = 0;
  bytes = 0;
  #last: Call | undefined;

  constructor(busyFlights: number, flightsMax: number) {
    this.busyFlights = busyFlights;
    this.flightsMax = flightsMax;
  }

  push(call: Call): void {
    if (this.#last === undefined) this.first = call;
    else this.#last.nextReady = call;
    this.#last = call;
    this.parts += call.parts.length;
    this.bytes += call.bytes;
  }

  dropFirst(): void {
    const call = this.first;
    if (call === undefined) return;
    this.parts -= call.parts.length;
    this.bytes -= call.bytes;
    this.first = call.nextReady;
    call.nextReady = undefined;
    if (this.first === undefined) this.#last = undefined;
  }
}

/** All calls that are not in flight yet, oldest first, with their totals. */
export class WaitingCalls {
  oldest: Call | undefined;
  parts = 0;
  bytes = 0;
  #newest: Call | undefined;

  add(call: Call): void {
    this.parts += call.parts.length;
    this.bytes += call.bytes;
    call.older = this.#newest;
    if (this.#newest === undefined) this.oldest = call;
    else this.#newest.newer = call;
    this.#newest = call;
  }

  remove(call: Call): void {
    this.parts -= call.parts.length;
    this.bytes -= call.bytes;
    const { older, newer } = call;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    call.older = undefined;
    call.newer = undefined;
  }
}
