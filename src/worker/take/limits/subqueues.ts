/**
 * Offers a worker the tasks with limits of one queue, which wait in subqueues (`subqueue.ts`).
 *
 * A subqueue is keyed if its limits have a key or `ready`. Keyed subqueues of one priority are
 * served round-robin (`round-robin.ts`), so a customer with 100,000 tasks does not delay one with
 * ten. The other subqueues are plain, and start by priority and age. Each kind has its own next
 * task, and `alternation.ts` chooses between them.
 *
 * All workers of a queue see all subqueues; `arbiter/subqueue-choice.ts` decides which worker takes
 * what.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { subqueueRange } from "../../../task/keys/limit-keys.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { NextTask, TakingWindow } from "../taking-source.ts";
import { Alternation, behindPlain } from "./alternation.ts";
import { type CachedSubqueue, limitsNeeded } from "./subqueue.ts";
import type { NextChoice } from "./subqueue-index.ts";
import { SubqueueSelector } from "./subqueue-selector.ts";
import { type SubqueuesDeps, SubqueueTable } from "./subqueue-table.ts";
import { SubqueueUpdates } from "./subqueue-updates.ts";

/** The subqueues of one queue, as one window from which a worker takes. */
export class Subqueues implements TakingWindow {
  readonly alternation: Alternation;
  readonly updates: SubqueueUpdates;
  readonly selector: SubqueueSelector;
  readonly #deps: SubqueuesDeps;
  readonly #table: SubqueueTable;
  /** For each take under way, by its permits: undoes its step of the round-robin. */
  readonly #undo = new WeakMap<object, () => void>();

  constructor(deps: SubqueuesDeps) {
    const table = new SubqueueTable(deps);
    this.#deps = deps;
    this.#table = table;
    this.updates = new SubqueueUpdates(deps, table);
    this.selector = new SubqueueSelector(deps, table);
    this.alternation = new Alternation({
      keyed: () => this.#nextKeyed(),
      oldestIn: (level) => table.oldestIn(level),
      isPlainBlocked: () => table.plain.blocked.isShort,
    });
  }

  get size(): number {
    const { plain, keyed } = this.#table;
    return plain.ready.size + plain.blocked.freed + keyed.ready.size + keyed.blocked.freed;
  }

  get ordinary(): number {
    const { head } = this;
    const { plain, keyed } = this.#table;
    return head && !head.position.idle ? Math.max(1, plain.ready.size + keyed.ready.size) : 0;
  }

  get head(): ReadyEntry | undefined {
    return this.selector.next()?.entry;
  }

  get headOrder(): string | undefined {
    const next = this.selector.next();
    return next?.subqueue.isKeyed ? behindPlain(readyLevel(next.position)) : next?.position;
  }

  get isHeadOfOthers(): boolean {
    return this.selector.next()?.eligible.isFirst === false;
  }

  claimAbove(level: string | undefined): boolean {
    const { choice } = this.#table;
    for (let subqueue = choice.claimAbove(level); subqueue; subqueue = choice.claimAbove(level)) {
      this.#table.update(subqueue);
      const next = this.selector.next();
      // Otherwise the subqueue has lost its permit meanwhile.
      if (next && (level === undefined || next.position < level)) return true;
    }
    return false;
  }

  /** Unread tasks count as starting later, unless `load-waits.ts` says otherwise. */
  get knownBefore(): string | undefined {
    const { waits } = this.#table;
    const emptied = waits.firstPosition;
    const subqueue = this.selector.unloaded;
    if (subqueue?.state.position === undefined || !waits.isAwaited(subqueue)) return emptied;
    // Only plain tasks that are older than all keyed ones are sure to go first.
    const oldest =
      this.#table.oldestIn(readyLevel(subqueue.state.position)) ?? subqueue.state.position;
    return emptied !== undefined && emptied < oldest ? emptied : oldest;
  }

  /** Removes and returns the next task, with the permits that it needs. */
  takeHead(): ReadyEntry | undefined {
    return this.#take(this.selector.next());
  }

  #take(next: NextChoice | undefined): ReadyEntry | undefined {
    const table = this.#table;
    // If the permits are gone by now, another task is next.
    table.reconsider();
    if (next?.subqueue.isKeyed) table.loader.noteTake();
    const permits = next && this.#deps.permits.reserve(limitsNeeded(next.entry), next.entry);
    if (!permits) return undefined;
    const { subqueue, entry } = next;
    const { window } = subqueue.feed;
    window.takeAt(window.entries.indexOf(entry));
    table.picked.add(entry);
    table.waits.takenFrom(subqueue);
    this.#undo.set(permits, table.roundRobin.tries(subqueue, limitsNeeded(entry)));
    table.update(subqueue);
    const { key, modRevision, record, bytes, position } = entry;
    return { key, modRevision, record, bytes, position, permits };
  }

  #nextKeyed(): NextTask | undefined {
    const next = this.selector.nextIn(this.#table.keyed);
    if (!next) return undefined;
    return {
      head: next.entry,
      headOrder: next.position,
      isHeadOfOthers: !next.eligible.isFirst,
      takeHead: () => this.#take(next),
      putBack: (entry) => this.putBack(entry),
      pass: (entry) => this.pass(entry),
      claimAbove: (level) => this.claimAbove(level),
    };
  }

  /** Puts back a task that was not taken. Its subqueue gets its position back. */
  putBack({ permits, ...entry }: ReadyEntry): void {
    const table = this.#table;
    this.#deps.permits.release(permits);
    if (table.picked.wasDeleted(entry)) return;
    if (permits) this.#undo.get(permits)?.();
    if (table.noteIfEvicted(entry.key)) return;
    // The subqueue was removed if this was its last task.
    const subqueue = table.cached.get(subqueueRange(entry.key).start) ?? table.add(entry);
    if (!subqueue) return;
    subqueue.feed.window.restore(entry);
    table.update(subqueue);
  }

  /** Forgets a task that was removed but is not for this worker. */
  pass({ permits }: ReadyEntry): void {
    this.#deps.permits.release(permits);
  }

  waitsFor(semaphore: string): boolean {
    return this.#table.indexes.some(({ blocked }) => blocked.waitsFor(semaphore));
  }

  mayNeed(semaphore: string): boolean {
    return !this.#areAllBlocked || this.waitsFor(semaphore);
  }

  onlyHeadFor(semaphore: string): ReadyEntry | undefined {
    if (!this.#areAllBlocked || this.#table.evictedIndex.blocked.waitsFor(semaphore))
      return undefined;
    const subqueue = this.#onlySubqueueFor(semaphore);
    return subqueue && !subqueue.keysOnly ? subqueue.feed.window.head : undefined;
  }

  hasRivalOf({ key }: ReadyEntry, semaphore: string): boolean {
    // Called for its side effect: the search moves new subqueues without a permit to `blocked`.
    this.selector.next();
    const own = this.#table.cached.get(subqueueRange(key).start);
    if ((own?.feed.window.head?.key ?? key) < key) return true;
    return this.waitsFor(semaphore) && !(own && this.#onlySubqueueFor(semaphore) === own);
  }

  /** The cached subqueue that waits for this semaphore, if it is the only one. */
  #onlySubqueueFor(semaphore: string): CachedSubqueue | undefined {
    const { plain, keyed } = this.#table;
    const [index, other] = [plain, keyed].filter(({ blocked }) => blocked.waitsFor(semaphore));
    return other ? undefined : index?.blocked.only(semaphore);
  }

  /** Whether all subqueues have been listed and checked, and this worker can start none of them. */
  get #areAllBlocked(): boolean {
    return !this.#table.loader.isListing && !this.selector.next() && this.size === 0;
  }

  get lacksPermit(): boolean {
    return this.#table.plain.blocked.isShort || this.#table.keyed.blocked.isShort;
  }

  /**
   * The limits of tasks that are not idle and wait for a permit of this semaphore, plain ones
   * first.
   */
  *neededOf(semaphore: string): Iterable<readonly LimitRecord[]> {
    for (const { blocked } of [this.#table.plain, this.#table.keyed]) {
      for (const subqueue of blocked.ordinary(semaphore)) {
        if (subqueue.keysOnly) {
          // No idle task is stopped for an unread task, which may have expired or be unknown here.
          if (this.#table.loader.want(subqueue)) this.#deps.changed();
          return;
        }
        const { entries, ordinary } = subqueue.feed.window;
        for (let at = 0; at < ordinary; at += 1) yield limitsNeeded(entries[at] as ReadyEntry);
      }
    }
  }

  *leftToOthers(): Iterable<readonly LimitRecord[]> {
    for (const [{ lacked }, { entry }] of this.#table.choice.left) {
      if (lacked !== undefined && !entry.position.idle) yield limitsNeeded(entry);
    }
  }

  /** Starts all reads that are due. */
  refill(): readonly Promise<void>[] {
    const table = this.#table;
    for (const subqueue of table.choice.due()) table.update(subqueue);
    if (table.evictedIndex.first) {
      const next = this.selector.nextIn(table.keyed);
      table.reloadBefore(next?.position ?? this.selector.unloaded?.state.position);
    }
    return table.loader.read();
  }

  /** Notes that a semaphore may have a permit again; `undefined`: any semaphore. */
  unblock(semaphore: string | undefined): boolean {
    const { indexes } = this.#table;
    const waited = indexes.map(({ blocked }) => blocked.unblock(semaphore)).includes(true);
    if (waited || semaphore === undefined) this.#table.reconsider();
    return waited;
  }

  /** Checks all blocked subqueues again, which sets their timers by the current time. */
  resetTimers(): void {
    this.end();
    if (this.unblock(undefined)) this.#deps.changed();
  }

  /** Cancels all pending work. */
  end(): void {
    for (const { blocked } of this.#table.indexes) blocked.end();
  }
}
