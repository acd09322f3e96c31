/**
 * Presents all tasks with limits of one queue to the worker as one window, a sorted list of the
 * next tasks. They wait in subqueues, one for each combination of limits and keys. `TakingWindow`
 * documents most members. The work is done by:
 *
 * - the table, which holds the subqueues, and evicts and reloads their tasks;
 * - `updates`, which applies what is read from the store to the table;
 * - `selector`, which searches the table for the next task, and blocks subqueues without a permit;
 * - `alternation`, which chooses between the next *keyed* task and the next *plain* one. Keyed
 *   subqueues go round-robin, so a customer with 100,000 tasks does not delay one with ten. Plain
 *   ones go by age.
 *
 * A `position` is text that sorts in the order of starts, and begins with the priority (`level`). A
 * `semaphore` names the permits of one limit and key.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { rangeOfOwnSubqueue } from "../../../task/keys/limit-keys.ts";
import { priorityTextIn } from "../../../task/keys/ready-keys.ts";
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
  /**
   * For each task that is being taken, a function that undoes its turn in the round-robin. The key
   * is the task's reserved permits.
   */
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
      isPlainBlocked: () => table.plain.blocked.hasBlocked,
    });
  }

  /** A rough count: the subqueues that may be able to start a task, not the tasks themselves. */
  get size(): number {
    return this.#table.plain.startableCount + this.#table.keyed.startableCount;
  }

  /** A rough count of the tasks that are not idle and could start; 0 if there is none. */
  get ordinaryCount(): number {
    const { head } = this;
    const { plain, keyed } = this.#table;
    return head && !head.position.idle ? Math.max(1, plain.ready.size + keyed.ready.size) : 0;
  }

  get head(): ReadyEntry | undefined {
    return this.selector.next()?.entry;
  }

  /**
   * The order of {@link head}. A keyed task reports the end of its priority, so it passes plain
   * tasks only through {@link alternation}.
   */
  get headOrder(): string | undefined {
    const next = this.selector.next();
    return next?.subqueue.isKeyed ? behindPlain(priorityTextIn(next.position)) : next?.position;
  }

  /** Whether another worker is first in line for {@link head}. */
  get isHeadOfOthers(): boolean {
    return this.selector.next()?.eligible.isFirst === false;
  }

  /**
   * Takes back a subqueue that was left to other workers, if its task is more urgent than `level`,
   * or if the worker has no other task (`undefined`). Returns whether the head is now such a task.
   */
  claimAbove(level: string | undefined): boolean {
    const { choice } = this.#table;
    for (let subqueue = choice.claimAbove(level); subqueue; subqueue = choice.claimAbove(level)) {
      this.#table.update(subqueue);
      const next = this.selector.next();
      // If this fails, the subqueue has lost its permit meanwhile, so try the next one.
      if (next && (level === undefined || next.position < level)) return true;
    }
    return false;
  }

  /**
   * The position from which the worker must not take tasks, because a subqueue whose next task is
   * being read may go first. `undefined` if no such read is waited for.
   */
  get knownBefore(): string | undefined {
    const { waits } = this.#table;
    const ofEmptied = waits.renewEmptiedWaits();
    const subqueue = this.selector.awaitingValues;
    const position = subqueue?.state.position;
    if (!subqueue || position === undefined || !waits.renewWait(subqueue)) return ofEmptied;
    // This subqueue is keyed. Only plain tasks that are older than all keyed ones of its priority
    // are sure to go before it.
    const ofKeysOnly = this.#table.oldestIn(priorityTextIn(position)) ?? position;
    return ofEmptied !== undefined && ofEmptied < ofKeysOnly ? ofEmptied : ofKeysOnly;
  }

  /** Removes and returns the next task, with the permits that it needs. */
  takeHead(): ReadyEntry | undefined {
    return this.#take(this.selector.next());
  }

  #take(next: NextChoice | undefined): ReadyEntry | undefined {
    const table = this.#table;
    // Discard the cached choice first: if the permits are gone by now, another task is next.
    table.discardChoices();
    if (next?.subqueue.isKeyed) table.loader.noteTake();
    const permits = next && this.#deps.permits.reserve(limitsNeeded(next.entry), next.entry);
    if (!permits) return undefined;
    const { subqueue, entry } = next;
    const { window } = subqueue.feed;
    window.takeAt(window.entries.indexOf(entry));
    table.picked.add(entry);
    table.waits.beginIfEmptied(subqueue);
    this.#undo.set(permits, table.roundRobin.countTentativeStart(subqueue, limitsNeeded(entry)));
    table.update(subqueue);
    const { key, modRevision, record, bytes, position } = entry;
    return { key, modRevision, record, bytes, position, permits };
  }

  /** The next keyed task, for the case that the alternation prefers it to a plain {@link head}. */
  #nextKeyed(): NextTask | undefined {
    const next = this.selector.nextIn(this.#table.keyed);
    if (!next) return undefined;
    return {
      head: next.entry,
      headOrder: next.position,
      isHeadOfOthers: !next.eligible.isFirst,
      takeHead: () => this.#take(next),
      putBack: (entry) => this.putBack(entry),
      drop: (entry) => this.drop(entry),
      claimAbove: (level) => this.claimAbove(level),
    };
  }

  /** Puts back a task that was not taken. Its subqueue gets its position back. */
  putBack({ permits, ...entry }: ReadyEntry): void {
    const table = this.#table;
    this.#deps.permits.release(permits);
    if (table.picked.wasDeleted(entry)) return;
    if (permits) this.#undo.get(permits)?.();
    if (table.repositionIfEvicted(entry.key)) return;
    // The subqueue was removed if this was its last task.
    const subqueue = table.cached.get(rangeOfOwnSubqueue(entry.key).start) ?? table.add(entry);
    if (!subqueue) return;
    subqueue.feed.window.restore(entry);
    table.update(subqueue);
  }

  /** Drops a task that was chosen but is obsolete, and releases its permits. */
  drop({ permits }: ReadyEntry): void {
    this.#deps.permits.release(permits);
  }

  /** Whether a subqueue is blocked until this semaphore has a free permit. */
  waitsFor(semaphore: string): boolean {
    return this.#table.indexes.some(({ blocked }) => blocked.waitsFor(semaphore));
  }

  /** False only if it is certain that no task here would use a free permit of this semaphore. */
  mayNeed(semaphore: string): boolean {
    return !this.#areAllBlocked || this.waitsFor(semaphore);
  }

  /** If exactly one subqueue would use a free permit of this semaphore, its first task. */
  onlyHeadFor(semaphore: string): ReadyEntry | undefined {
    if (!this.#areAllBlocked || this.#table.evictedIndex.blocked.waitsFor(semaphore))
      return undefined;
    const subqueue = this.#onlySubqueueFor(semaphore);
    return subqueue && !subqueue.keysOnly ? subqueue.feed.window.head : undefined;
  }

  /** Whether an earlier task of this task's subqueue, or another subqueue, wants the semaphore. */
  hasRivalOf({ key }: ReadyEntry, semaphore: string): boolean {
    // The search blocks new subqueues that have no permit, so that `waitsFor` sees them.
    this.selector.next();
    const subqueue = this.#table.cached.get(rangeOfOwnSubqueue(key).start);
    if ((subqueue?.feed.window.head?.key ?? key) < key) return true;
    return this.waitsFor(semaphore) && !(subqueue && this.#onlySubqueueFor(semaphore) === subqueue);
  }

  /** The cached subqueue that waits for this semaphore, if it is the only one. */
  #onlySubqueueFor(semaphore: string): CachedSubqueue | undefined {
    const { plain, keyed } = this.#table;
    const [index, other] = [plain, keyed].filter(({ blocked }) => blocked.waitsFor(semaphore));
    return other ? undefined : index?.blocked.onlyWaiterFor(semaphore);
  }

  /** Whether all subqueues have been listed and checked, and this worker can start none of them. */
  get #areAllBlocked(): boolean {
    return !this.#table.loader.isListing && !this.selector.next() && this.size === 0;
  }

  /** Whether any cached subqueue waits for a permit. */
  get lacksPermit(): boolean {
    return this.#table.plain.blocked.hasBlocked || this.#table.keyed.blocked.hasBlocked;
  }

  /**
   * For each task that waits for this semaphore and is not idle, its limits; plain tasks first. The
   * caller stops idle tasks to free permits for them.
   */
  *limitsOfTasksAwaiting(semaphore: string): Iterable<readonly LimitRecord[]> {
    for (const { blocked } of [this.#table.plain, this.#table.keyed]) {
      for (const subqueue of blocked.notIdleFor(semaphore)) {
        if (subqueue.keysOnly) {
          // Read the task first. It may have expired or be of an unknown type, and then no idle
          // task should be stopped for it.
          if (this.#table.loader.want(subqueue)) this.#deps.changed();
          return;
        }
        const { entries, ordinaryCount } = subqueue.feed.window;
        for (let at = 0; at < ordinaryCount; at += 1) yield limitsNeeded(entries[at] as ReadyEntry);
      }
    }
  }

  /** The limits of ordinary tasks that had waited for a permit, and are now left to others. */
  *leftToOthers(): Iterable<readonly LimitRecord[]> {
    for (const [{ lastBlockedOn }, { entry }] of this.#table.choice.left) {
      if (lastBlockedOn !== undefined && !entry.position.idle) yield limitsNeeded(entry);
    }
  }

  /** Reconsiders the subqueues that were left to other workers, and starts all due reads. */
  refill(): readonly Promise<void>[] {
    const table = this.#table;
    for (const subqueue of table.choice.drainDue()) table.update(subqueue);
    if (table.evictedIndex.first) {
      const next = this.selector.nextIn(table.keyed);
      table.reloadBefore(next?.position ?? this.selector.awaitingValues?.state.position);
    }
    return table.loader.read();
  }

  /**
   * Unblocks the subqueues that wait for a semaphore, because it may have a permit again;
   * `undefined` stands for all semaphores. Returns whether any subqueue waited.
   */
  unblock(semaphore: string | undefined): boolean {
    const { indexes } = this.#table;
    const waited = indexes.map(({ blocked }) => blocked.unblock(semaphore)).includes(true);
    if (waited || semaphore === undefined) this.#table.discardChoices();
    return waited;
  }

  /** Checks all blocked subqueues again, which sets their timers by the current time. */
  resetTimers(): void {
    this.end();
    if (this.unblock(undefined)) this.#deps.changed();
  }

  end(): void {
    for (const { blocked } of this.#table.indexes) blocked.end();
  }
}
