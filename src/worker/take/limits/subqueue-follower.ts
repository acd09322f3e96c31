/**
 * Keeps a worker's view of one queue's subqueues up to date. A subqueue holds the waiting tasks
 * with the same limits and keys. This class lists the first tasks of every subqueue, page by page.
 * Meanwhile it watches all subqueues, from the revision of the first page. Both go into `window`,
 * from which the worker takes tasks.
 *
 * When a limit and key (a `semaphore`) may have a free permit again, it unblocks their subqueues.
 *
 * The subqueues are listed again only if the watch has failed, or if tasks that were skipped may
 * start now. The worker goes on taking during that listing, and the subqueues keep their order.
 */
import { Breather } from "../../../base/async/breather.ts";
import { within } from "../../../base/async/within.ts";
import { RangeFollower } from "../../../coordination/follower.ts";
import type { KeyRange } from "../../../store/range.ts";
import type { RangePage, Revision } from "../../../store/store.ts";
import { allSubqueuesRange } from "../../../task/keys/limit-keys.ts";
import { retrySoon } from "../retry-soon.ts";
import type { TakingSource } from "../taking-source.ts";
import { readSubqueueHeads, SUBQUEUES_PAGE } from "./subqueue-heads.ts";
import type { SubqueuesDeps } from "./subqueue-table.ts";
import { Subqueues } from "./subqueues.ts";

/**
 * How long the processing of a page may block the event loop before it yields. A task that starts
 * meanwhile needs about ten turns of the event loop, so it is hardly delayed.
 */
const BLOCKING_MS_MAX = 3;

/** Follows the subqueues of one queue. */
export class SubqueueFollower implements TakingSource {
  readonly queue: string;
  readonly window: Subqueues;
  /** The revision that the watch has reached. */
  revision: Revision = 0;
  readonly #deps: SubqueuesDeps;
  readonly #range: KeyRange;
  readonly #firstHeads = Promise.withResolvers<void>();
  readonly #permitsKnown = Promise.withResolvers<void>();
  readonly #follower = new RangeFollower();
  readonly #retrySoon: () => void;
  /** Resolves after the next batch of the watch. */
  #nextBatch: PromiseWithResolvers<true> | undefined;

  constructor(deps: SubqueuesDeps, queue: string) {
    this.queue = queue;
    this.#deps = deps;
    this.#range = allSubqueuesRange(queue);
    this.window = new Subqueues(deps);
    this.#retrySoon = retrySoon(deps.runtime.clock, deps.changed);
  }

  /** Resolves once tasks can be taken from the first subqueues, or there are none. */
  get firstRead(): Promise<unknown> {
    return Promise.all([this.#firstHeads.promise, this.#permitsKnown.promise]);
  }

  /** Follows until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { permits, changed } = this.#deps;
    if (permits.isLoaded) this.#permitsKnown.resolve();
    const unlisten = permits.listen((semaphore) => {
      // Without a semaphore, anything may have changed, including the settings of limits.
      const isGeneral = semaphore === undefined;
      if (isGeneral && permits.isLoaded) this.#permitsKnown.resolve();
      if (isGeneral && this.window.selector.mayFitSkippedTasks) this.rescan();
      if (this.window.unblock(semaphore) || isGeneral) changed();
    });
    // If this is a restart after an error, permits may have been freed while nobody listened.
    if (this.window.unblock(undefined)) changed();
    try {
      await this.#follower.run(this.#range, signal, (ends) => this.#readAndWatch(ends));
    } finally {
      unlisten();
      this.window.end();
    }
  }

  /** Resolves to whether the watch reaches `revision` within `ms`. */
  async reaches(revision: Revision, ms: number): Promise<boolean> {
    const { clock } = this.#deps.runtime;
    const until = clock.monotonic() + ms;
    while (this.revision < revision) {
      this.#nextBatch ??= Promise.withResolvers<true>();
      const bounds = { ms: Math.max(1, until - clock.monotonic()), clock };
      if (!(await within(this.#nextBatch.promise, bounds))) return false;
    }
    return true;
  }

  /** Ends the current listing and watch, and starts them again. */
  rescan(): void {
    this.#follower.relist();
  }

  /** Reads more in the background. After a failure, `changed` is called so the worker retries. */
  refillSoon(): void {
    for (const refill of this.window.refill()) refill.catch(this.#retrySoon);
  }

  /** Reads and watches until the subqueues must be read again. */
  async #readAndWatch(signal: AbortSignal): Promise<void> {
    const first = await this.#deps.store.range(this.#range, { limit: SUBQUEUES_PAGE });
    if (signal.aborted) return;
    // The listing brings back the tasks that were skipped for costing more than a whole budget.
    this.window.selector.overBudget.clear();
    this.window.updates.beginListing(first.revision);
    // The listing runs beside the watch, so that events need not wait for its end.
    const listing = this.#listAll(first, signal);
    // If one of the two fails, `rescan` aborts `signal`, which stops the other.
    listing.catch(() => this.rescan());
    try {
      await this.#watch(first.revision, signal);
    } finally {
      this.rescan();
      await listing;
    }
  }

  /** Lists the heads of all subqueues, beginning with the page `first`. */
  async #listAll(first: RangePage, signal: AbortSignal): Promise<void> {
    const { store, runtime, changed } = this.#deps;
    const pages =
      first.entries.length > 0 ? readSubqueueHeads(store, runtime, this.queue, first) : [];
    for await (const heads of pages) {
      const breather = new Breather(runtime.clock, BLOCKING_MS_MAX);
      for (const head of heads) {
        if (breather.isDue) await breather.breathe();
        if (signal.aborted) return;
        this.window.updates.listed(head);
      }
      if (signal.aborted) return;
      if (heads.length === 0) continue;
      this.#firstHeads.resolve();
      changed();
    }
    this.window.updates.endListing();
    // A subqueue that got an event before its page is still unread, so read it now. A full worker
    // would read it only when it has a slot again, and give that slot to a less urgent task.
    this.refillSoon();
    this.#firstHeads.resolve();
  }

  async #watch(after: Revision, signal: AbortSignal): Promise<void> {
    const { store, arbiter, changed, onQueued } = this.#deps;
    for await (const { events, revision } of store.watch(this.#range, { after, signal })) {
      // The listing that follows the abort covers this batch.
      if (signal.aborted) return;
      this.revision = revision;
      // The arbiter counts a task's wait from when its revision was first seen.
      arbiter.sightings.note(revision);
      for (const event of events) {
        this.window.updates.apply(event);
        if (event.type === "put") onQueued?.(event.entry);
      }
      if (events.length > 0) changed();
      this.#nextBatch?.resolve(true);
      this.#nextBatch = undefined;
    }
  }
}
