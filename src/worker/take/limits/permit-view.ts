/**
 * Tells a worker which tasks their limits allow to start, and reserves what those tasks need.
 *
 * A limit has numbered permits for each key, and a `semaphore` names that set. A task needs one
 * of each of its limits, except of a budget, whose costs are charged to a stored record. This class
 * keeps a live copy of the limits' settings (`limit/`) and of all permits (`permit/`). That is
 * affordable, because there are no more permits than tasks that run or have started lately.
 *
 * For one task, the worker calls:
 *
 * 1. `obstacle`, to check it;
 * 2. `reserve`, to set its permits aside in memory, and `charge` if it has a budget;
 * 3. `confirmTake` once the commit that takes the task (the *take*) has written the permits, or
 *    else `release`.
 *
 * The take applies only if everything that this view relied on is unchanged. So an outdated view
 * costs a refused take, and never runs one task too many.
 *
 * `lent-permits.ts` reuses permits for successive tasks, and `permit-requester.ts` gets them from
 * idle tasks.
 */

import type { Clock } from "../../../base/time/clock.ts";
import { hash } from "../../../base/values/hash.ts";
import type { BudgetLimit } from "../../../broker/limits/budget-cache.ts";
import { BudgetWriter, type BudgetWriterDeps } from "../../../broker/limits/budget-writer.ts";
import {
  PermitCache,
  type PermitShortage,
  type Permits,
  type Supply,
} from "../../../broker/limits/permit-cache.ts";
import { withCosts } from "../../../broker/limits/permits-of.ts";
import { chargeTry, reserveTry, type TryCosts } from "../../../broker/limits/try-costs.ts";
import { freeUnusedStart } from "../../../broker/moves/permits.ts";
import { isPreemptibleIdle, type ReadyEntry } from "../../../broker/moves/take.ts";
import { follow } from "../../../coordination/follower.ts";
import { heartbeatOf } from "../../../coordination/heartbeats.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../../store/store.ts";
import type { Attempt, LentPermit } from "../../../task/attempts/attempt.ts";
import { nameOfKey } from "../../../task/keys/keyspace.ts";
import {
  budgetSemaphore,
  LIMITS_RANGE,
  PERMITS_RANGE,
  parsePermitKey,
  semaphoreOf,
} from "../../../task/keys/limit-keys.ts";
import type { LimitNumber, LimitRecord } from "../../../task/records/limit-record.ts";
import { BudgetRanks, waitForCapacity, waitForRank } from "./budget-ranks.ts";
import { LentPermits } from "./lent-permits.ts";
import { StartMargins } from "./start-margins.ts";
import { StoredRequests } from "./stored-requests.ts";
import { limitsNeeded } from "./subqueue.ts";

/** Called when a semaphore may have a permit again; `undefined`: any semaphore. */
export type PermitListener = (semaphore: string | undefined) => void;

/** Knows the free permits, and reserves them for takes. */
export class PermitView {
  /** The requests for permits that idle tasks hold. */
  readonly requests: StoredRequests = new StoredRequests();
  /** How long a rate-limited task may take from being chosen to reaching its handler. */
  readonly margins: StartMargins;
  readonly #deps: BudgetWriterDeps;
  readonly #cache: PermitCache;
  readonly #budgets: BudgetWriter;
  readonly #ranks: BudgetRanks;
  readonly #clock: Clock;
  readonly #lent: LentPermits;
  readonly #callsAgent: (name: string) => boolean;
  readonly #listeners = new Set<PermitListener>();
  /** Writes under way that free unused starts and costs. */
  readonly #refunds = new Set<Promise<unknown>>();
  /** The revisions up to which limits and permits are in the view. */
  #limitsRevision: Revision | undefined;
  #permitsRevision: Revision | undefined;

  /** `callsAgent` says whether tasks of a name are run by agents. */
  constructor(worker: string, deps: BudgetWriterDeps, callsAgent: (name: string) => boolean) {
    const { clock } = deps.runtime;
    this.#deps = deps;
    this.margins = new StartMargins(clock);
    this.#callsAgent = callsAgent;
    this.#cache = new PermitCache(hash(worker));
    this.#budgets = new BudgetWriter(deps, this.#cache.budgets);
    this.#ranks = new BudgetRanks(this.#budgets, clock);
    this.#clock = clock;
    this.#lent = new LentPermits(deps.store, clock, (limit) => this.#cache.isCrowded(limit));
  }

  /** Whether limits and permits were read at least once. */
  get isLoaded(): boolean {
    return this.#limitsRevision !== undefined && this.#permitsRevision !== undefined;
  }

  /** The revision up to which permits are in the view. */
  get revision(): Revision {
    return this.#permitsRevision ?? 0;
  }

  /** Calls `listener` when a permit may be free. Returns a function that ends this. */
  listen(listener: PermitListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Keeps the settings up to date until `signal` aborts; throws what the store throws. */
  followLimits(store: Store, signal: AbortSignal): Promise<void> {
    let removalRevision: Revision = 0;
    const sink = {
      // The cache needs the revision at which missing settings were removed, which a listing does
      // not tell. Each removal also writes the heartbeat key of `permit/`, so that key's revision
      // is used. The watch of permits is sure to reach it, whereas it may never reach the revision
      // of the listing.
      prepare: async (revision: Revision) => {
        const heartbeat = await store.get(heartbeatOf(PERMITS_RANGE));
        removalRevision = Math.min(revision, heartbeat?.modRevision ?? 0);
      },
      reset: (entries: readonly Entry[], revision: Revision) => {
        this.#cache.resetLimits(entries, removalRevision);
        this.#limitsRevision = revision;
        this.#notify(undefined);
      },
      apply: ({ events, revision }: WatchBatch) => {
        this.#limitsRevision = revision;
        for (const event of events) {
          const name = nameOfKey(event.key);
          if (event.type === "put") this.#cache.noteSettings(name, event.entry);
          else this.#cache.noteSettings(name, undefined, event.modRevision);
        }
        if (events.length > 0) this.#notify(undefined);
      },
    };
    return follow(store, LIMITS_RANGE, sink, signal);
  }

  /** Keeps the permits up to date until `signal` aborts; throws what the store throws. */
  followPermits(store: Store, signal: AbortSignal): Promise<void> {
    const sink = {
      reset: (entries: readonly Entry[], revision: Revision) => {
        this.#cache.resetPermits(entries);
        this.requests.reset(entries);
        this.#permitsRevision = revision;
        this.#cache.advanceTo(revision);
        this.#notify(undefined);
      },
      apply: ({ events, revision }: WatchBatch) => {
        this.#permitsRevision = revision;
        for (const event of events) {
          // The range has three kinds of keys: budgets, requests for permits, and permits.
          const entry = event.type === "put" ? event.entry : undefined;
          const requested = this.requests.apply(event.key, entry);
          const budget = budgetSemaphore(event.key);
          if (budget !== undefined) {
            this.#cache.budgets.note(budget, entry, event.modRevision);
            this.#notifyBudgets([budget]);
          } else if (requested !== undefined) this.#notify(requested);
          else if (entry) this.#applyWrittenPermit(entry);
          else this.#applyFreedPermit(event.key, event.modRevision);
        }
        // Changed settings take effect only once the permits are known up to their revision.
        if (this.#cache.advanceTo(revision)) this.#notify(undefined);
      },
    };
    return follow(store, PERMITS_RANGE, sink, signal);
  }

  /** The number in force for a limit: from its stored settings, or else from `limit` itself. */
  numberOf(limit: LimitRecord): LimitNumber {
    return this.#cache.numberOf(limit);
  }

  /**
   * Returns the semaphore that keeps a task with these limits from starting, and until when;
   * `undefined` if it may start. An idle task gets no permit of a semaphore from which other tasks
   * want one.
   */
  obstacle(limits: readonly LimitRecord[], entry: ReadyEntry): PermitShortage | undefined {
    const semaphore = entry.position.idle && this.requests.among(limits);
    if (semaphore) return { semaphore, until: Number.POSITIVE_INFINITY };
    const lack = this.#cache.obstacle(limits, this.#clock.now(), this.#lenderTo(entry));
    // Budgets are checked again with the task's rank, because one may reserve capacity for it.
    return lack && !lack.budget ? lack : this.#ranks.lackOf(this.#cache.budgetsOf(limits), entry);
  }

  /** Whether a task costs more than the whole of this budget. */
  isOverBudget(limit: LimitRecord): boolean {
    return this.#cache.isOverBudget(limit);
  }

  /** Notes that a task waits for a budget, so that the budget reserves capacity for it in turn. */
  noteBudgetWait(limits: readonly LimitRecord[], entry: ReadyEntry, lack: PermitShortage): void {
    this.#ranks.wait(this.#cache.budgetsOf(limits), entry, lack);
  }

  /** The rank of a task among those that wait for budgets; `undefined` if it has not waited. */
  rankOf(entry: ReadyEntry): string | undefined {
    return this.#ranks.rankOf(entry);
  }

  /**
   * Notes that a task has left its queue, so it no longer waits for a budget. `entry` is set if
   * the task was in memory, and this worker did not take it.
   */
  noteDequeued(key: string, entry: ReadyEntry | undefined): void {
    this.#ranks.forget(key);
    if (!entry) return;
    this.#ranks.cancelReservations(this.#cache.budgetsOf(limitsNeeded(entry)), entry);
  }

  /**
   * Charges the reserved costs of a task to its budgets in the store. Returns whether they fit.
   * Throws what the store throws.
   */
  async charge(entry: ReadyEntry): Promise<boolean> {
    const { costs } = entry.permits ?? {};
    if (!costs) return true;
    const fits = await costs.charge(this.#ranks.waiterOf(entry), this.margins.of(entry.record));
    this.#notifyBudgets(costs.budgetNames);
    return fits;
  }

  /**
   * Charges one try of a step to the task's budgets. The result is
   * `undefined` if the try must wait. Throws what the store throws.
   */
  chargeTry(attempt: Attempt, cost: number): Promise<TryCosts | undefined> | undefined {
    const budgets = this.budgetsOf(attempt);
    if (budgets.some((limit) => this.#cache.isPaused(limit, this.#clock.now()))) return undefined;
    const reserve = () => reserveTry(this.#budgets, budgets, cost);
    return chargeTry(reserve, attempt, this.#clock, this.margins.of(attempt.ready)).finally(() =>
      this.#notifyBudgets(budgets.map(semaphoreOf)),
    );
  }

  /** Tracks the costs of a try that has begun without an estimate, and so was not charged. */
  unchargedTry(attempt: Attempt): TryCosts {
    const costs = reserveTry(this.#budgets, this.budgetsOf(attempt), 0);
    costs.begin();
    return costs;
  }

  budgetsOf({ ready }: Attempt): readonly BudgetLimit[] {
    return this.#cache.budgetsOf(ready.limits ?? []);
  }

  /** The semaphores of which idle tasks hold permits that they would give back on request. */
  get preemptible(): ReadonlySet<string> {
    return this.#cache.preemptible;
  }

  /** How many permits of a limit are free, and which ones idle tasks would give back. */
  supply(limit: LimitRecord): Supply {
    return this.#cache.supply(limit, this.#clock.now());
  }

  /** Whether this worker holds an unused permit that it could lend to a task with these limits. */
  hasSpare(limits: readonly LimitRecord[]): boolean {
    return limits.some((limit) => this.#lent.has(semaphoreOf(limit), this.numberOf(limit).count));
  }

  /** How many more tasks with these limits could start. */
  available(limits: readonly LimitRecord[]): number {
    return this.#cache.available(limits, this.#clock.now());
  }

  /** Reserves the permits that a task needs; `undefined` if they are not available. */
  reserve(limits: readonly LimitRecord[], entry: ReadyEntry): Permits | undefined {
    const lender = this.#lenderTo(entry);
    const marginMs = this.margins.of(entry.record);
    const permits = this.#cache.reserve(limits, this.#clock.now(), marginMs, lender);
    return withCosts(permits, this.#budgets, entry.record, this.#cache.budgetsOf(limits));
  }

  /**
   * The pool from which a task may borrow permits; `undefined` if it needs permits in its own
   * name. A preemptible idle task does, so that other workers can see and request them. So does a
   * task that calls an agent, because the call may go on after this worker has ended.
   */
  #lenderTo(entry: ReadyEntry): LentPermits | undefined {
    return isPreemptibleIdle(entry) || this.#callsAgent(entry.record.name) ? undefined : this.#lent;
  }

  /**
   * Prepares the only permit of a limit to go directly from the task that has held it since
   * `revision` to the next one (`successor.ts`).
   */
  permitForSuccessor(limit: LimitRecord, key: string, revision: Revision): Permits | undefined {
    return this.#cache.permitsToPassOn(limit, key, revision, this.#clock.now());
  }

  /** Releases reserved permits that no task got. */
  release(permits: Permits | undefined): void {
    if (!permits) return;
    this.#cache.endReservation(permits);
    this.returnLent(permits.lent);
    this.#notifySemaphoresOf(permits);
    const { costs } = permits;
    if (costs) this.#trackRefund(costs.close().then(() => this.#notifyBudgets(costs.budgetNames)));
  }

  /** Refunds the start that rate limits have counted for an attempt whose handler never began. */
  freeStart(attempt: Attempt): void {
    if (attempt.start) this.#trackRefund(freeUnusedStart(this.#deps, attempt));
  }

  #trackRefund(refund: Promise<void>): void {
    this.#refunds.add(refund);
    void refund.then(() => this.#refunds.delete(refund));
  }

  /** Resolves when the starts and costs that were freed so far are stored, or given up. */
  async awaitRefunds(): Promise<void> {
    await Promise.all(this.#refunds);
  }

  /** Notes that a task got its permits at `revision`. */
  confirmTake(permits: Permits, revision: Revision): void {
    // If the watch is past this revision, it has reported these permits, and perhaps their deletion
    // too. They must not be added again.
    const isNew = revision > (this.#permitsRevision ?? 0);
    if (this.#cache.endReservation(permits, isNew ? revision : undefined))
      this.#notifySemaphoresOf(permits);
    for (const { lentFor } of permits.wanted) if (lentFor) this.#lent.countStored();
  }

  /** Takes back lent permits: their task has ended, and so has its handler. */
  returnLent(lent: readonly LentPermit[]): void {
    this.#lent.returnToPool(lent);
    for (const { limit } of lent) this.#notify(semaphoreOf(limit));
  }

  /** Deletes the permits that the worker has lent; see {@link LentPermits.close}. */
  close(lost: boolean): Promise<boolean> {
    return this.#lent.close(lost);
  }

  /** Applies the permits and settings that a refused take has read, unless the view is newer. */
  applyReads(found: ReadonlyMap<string, Entry | undefined>, revision: Revision): void {
    for (const [key, entry] of found) {
      if (parsePermitKey(key)) {
        if (revision <= (this.#permitsRevision ?? revision)) continue;
        if (entry) this.#cache.noteEntry(entry);
        else this.#applyFreedPermit(key, revision);
      } else if (revision > (this.#limitsRevision ?? revision)) {
        if (entry) this.#cache.noteSettings(nameOfKey(key), entry);
        else this.#cache.noteNoSettings(nameOfKey(key), revision);
      }
    }
  }

  #applyWrittenPermit(permit: Entry): void {
    const semaphore = this.#cache.noteEntry(permit) ?? "";
    this.#lent.shrinkIfCrowded(semaphore);
    // A task that waits for the semaphore may request this permit, or no longer count on it.
    if (this.preemptible.has(semaphore) || this.requests.any(semaphore)) this.#notify(semaphore);
  }

  #notifySemaphoresOf({ wanted }: Permits): void {
    for (const { semaphore } of wanted) this.#notify(semaphore);
  }

  #notifyBudgets(semaphores: readonly string[]): void {
    for (const semaphore of semaphores) {
      this.#notify(waitForCapacity(semaphore));
      this.#notify(waitForRank(semaphore));
    }
  }

  #applyFreedPermit(key: string, revision: Revision): void {
    const semaphore = this.#cache.noteDeletion(key, revision);
    if (semaphore !== undefined) this.#notify(semaphore);
  }

  #notify(semaphore: string | undefined): void {
    for (const listener of this.#listeners) listener(semaphore);
  }
}
