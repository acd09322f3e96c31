/**
 * Batches the commits that end attempts, because one call to the store for many of them costs the
 * store and this thread far less than one call each. Each attempt brings a *part*, its guards and
 * writes, which succeeds or fails by itself within the call. For ordinary successes, the call also
 * writes an *expiry entry*, by which the tasks are removed after their retention, and which they
 * share.
 *
 * Parts from one run of microtasks are sent together. A store writes one commit after the other. So
 * while {@link CALLS_BUSY} calls are in flight, further parts are collected until one of these
 * calls is answered or a new one is full. Sent at once, they would only wait in the store, and
 * fewer would share an entry. This brings 3 % more tasks per second (`npm run bench`) and saves a
 * warm worker 8 % of its processor time.
 *
 * If a call fails, for whatever reason, each of its parts is retried alone until the store answers,
 * so that a bad one does not delay the others. The same `Part` objects are passed again, by which
 * the store's client recognizes them and finds out whether the first call was applied. Each task
 * then gets an expiry entry of its own, because the shared one may not have been written. A
 * superfluous entry does no harm; see `broker/moves/expiry.ts`.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { inMicrotask } from "../../base/async/microtasks.ts";
import { createIdSource, type IdSource } from "../../base/time/ids.ts";
import { type EndPartWithExpiry, sharedExpiryParts } from "../../broker/moves/expiry.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { partBytes } from "../../store/limits.ts";
import type { Part } from "../../store/part.ts";
import type { PartResult, Store } from "../../store/store.ts";

/** This many outcomes and their shared entry fill a third of the smallest commit. */
const OUTCOMES_MAX = 31;

/** Number of calls that keep a store busy. */
const CALLS_BUSY = 2;

/** Most guards of an ordinary end: its task's state, and a cancel request or its parent's state. */
const GUARDS_MAX = 2;

/** Most bytes of a call. A larger result goes alone, so others need not wait for its transfer. */
const BYTES_MAX = 65_536;

interface Waiting {
  /** The part that ends the attempt, and the data for its expiry entry. */
  readonly ending: EndPartWithExpiry;
  readonly answered: PromiseWithResolvers<PartResult>;
}

/** Writes the outcomes of one worker. */
export class OutcomeWriter {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #giveUp: AbortSignal;
  readonly #nextEntryName: IdSource;
  #waiting: Waiting[] = [];
  #waitingBytes = 0;
  #callsInFlight = 0;

  /** `giveUp` aborts when outcomes need no more retries. */
  constructor(store: Store, runtime: Runtime, giveUp: AbortSignal) {
    this.#store = store;
    this.#runtime = runtime;
    this.#giveUp = giveUp;
    this.#nextEntryName = createIdSource(runtime.clock, runtime.random);
  }

  /**
   * Commits an outcome, however long the store is unavailable.
   *
   * @throws the store's error when that is final, or when `giveUp` has aborted.
   */
  commit(ending: EndPartWithExpiry): Promise<PartResult> {
    const answered = Promise.withResolvers<PartResult>();
    // More guards mean that a workflow's step checks its siblings, to see whether it is the last.
    // They may end at the same moment, and no part may read what another part of the same call
    // writes. So send it alone.
    if (ending.part.guards.length > GUARDS_MAX) {
      this.#send([{ ending, answered }]);
      return answered.promise;
    }
    const bytes = partBytes(ending.part);
    if (this.#waiting.length === OUTCOMES_MAX || this.#waitingBytes + bytes > BYTES_MAX)
      this.#flush();
    this.#waitingBytes += bytes;
    // The first outcome of a batch schedules its flush.
    if (this.#waiting.push({ ending, answered }) === 1) inMicrotask(this.#flushUnlessBusy);
    return answered.promise;
  }

  readonly #flushUnlessBusy = (): void => {
    if (this.#callsInFlight < CALLS_BUSY) this.#flush();
  };

  #flush(): void {
    if (this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#send(waiting);
  }

  async #send(waiting: readonly Waiting[]): Promise<void> {
    this.#callsInFlight += 1;
    try {
      const parts = this.#partsOf(waiting);
      const results = await this.#store.commit(parts);
      for (const [index, { answered }] of waiting.entries()) {
        answered.resolve(results[index] as PartResult);
      }
    } catch {
      for (const each of waiting) this.#sendAlone(each);
    }
    this.#callsInFlight -= 1;
    this.#flushUnlessBusy();
  }

  async #sendAlone(waiting: Waiting): Promise<void> {
    const { answered } = waiting;
    try {
      const parts = this.#partsOf([waiting]);
      const results = await commitUntilKnown(this.#store, parts, this.#runtime, this.#giveUp);
      answered.resolve(results[0] as PartResult);
    } catch (error) {
      answered.reject(error);
    }
  }

  /** The parts that end the tasks, in order, followed by those that write the expiry entries. */
  #partsOf(waiting: readonly Waiting[]): Part[] {
    const endings = waiting.map(({ ending }) => ending);
    const entries = sharedExpiryParts(endings, this.#nextEntryName);
    return [...endings.map(({ part }) => part), ...entries];
  }
}
