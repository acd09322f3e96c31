/**
 * A watch of all keys, which ends as soon as the store is busy or an event may be missing.
 *
 * It needs no trust in the store's watches. Each commit raises the revision by one, so a lost
 * commit leaves a gap, and a dead watch does not reach the revision of a read. A commit in another
 * namespace of the same server looks the same, and also ends it.
 */
import { createDeferred } from "../base/async/deferred.ts";
import { within } from "../base/async/within.ts";
import type { Clock } from "../base/time/clock.ts";
import { prefixRange } from "../store/range.ts";
import type { Revision, Store, WatchEvent } from "../store/store.ts";

/** The most that a quiet store writes between two rounds. More costs more to watch than to read. */
export const QUIET_MAX = { revisions: 50, events: 500, bytes: 1_048_576 } as const;
/** How long a read waits for the watch. */
const LAG_MS_MAX = 1_000;

/** It does not keep the process alive. */
export class QuietWatch {
  /** All changes up to here have been passed on. */
  position: Revision;
  readonly #clock: Clock;
  readonly #ending = new AbortController();
  #moved = createDeferred<boolean>();
  #received = { revisions: 0, events: 0, bytes: 0 };

  constructor(store: Store, clock: Clock, after: Revision, onEvent: (event: WatchEvent) => void) {
    this.position = after;
    this.#clock = clock;
    // The reads that replace it report what is wrong with the store.
    const end = () => this.end();
    this.#follow(store, onEvent).then(end, end);
  }

  get isOver(): boolean {
    return this.#ending.signal.aborted;
  }

  /** Renews the allowance of {@link QUIET_MAX}. */
  beginRound(): void {
    this.#received = { revisions: 0, events: 0, bytes: 0 };
  }

  /** Resolves once it has reached `revision`, or is over. */
  async reach(revision: Revision): Promise<void> {
    while (!this.isOver && this.position < revision) {
      const hasMoved = await within(this.#moved.promise, { ms: LAG_MS_MAX, clock: this.#clock });
      if (!hasMoved) this.end();
    }
  }

  end(): void {
    this.#ending.abort();
    this.#moved.resolve(false);
  }

  async #follow(store: Store, onEvent: (event: WatchEvent) => void): Promise<void> {
    const options = { after: this.position, signal: this.#ending.signal, background: true };
    for await (const { events } of store.watch(prefixRange(""), options)) {
      if (events.length === 0) continue;
      // At once, so that no read sees a part of a revision.
      if (this.isOver || !events.every((event) => this.#accepts(event))) return this.end();
      for (const event of events) onEvent(event);
      this.#moved.resolve(true);
      this.#moved = createDeferred();
    }
  }

  #accepts(event: WatchEvent): boolean {
    const step = event.modRevision - this.position;
    const received = this.#received;
    this.position = event.modRevision;
    received.revisions += step;
    received.events += 1;
    if (event.type === "put") received.bytes += event.entry.value.byteLength;
    const isQuiet =
      received.revisions <= QUIET_MAX.revisions &&
      received.events <= QUIET_MAX.events &&
      received.bytes <= QUIET_MAX.bytes;
    return isQuiet && (step === 0 || step === 1);
  }
}
