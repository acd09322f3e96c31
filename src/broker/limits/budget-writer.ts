/**
 * Writes changes of budgets (rate limits with costs) to the store. There is a record of recent
 * costs for each limit and key, a pair called `semaphore` here.
 *
 * A change, such as a charge or a refund, is a function. It is applied to a copy of the cached
 * budget, which is then stored by compare-and-swap. If another process has written first, the cache
 * is updated, and the function is applied again. Each budget has one commit under way at a time,
 * and the changes that arrive meanwhile share the next one, so one write charges many tasks.
 *
 * If a response is lost and another process writes before the commit is repeated, nothing tells
 * whether it was applied. Charges are then made again, and refunds are not: a budget may count too
 * much for one period, but never too little.
 */
import { isDeepStrictEqual } from "node:util";
import type { Runtime } from "../../base/async/loop.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { budgetKey, semaphoreOf } from "../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { Budget } from "./budget.ts";
import type { BudgetCache } from "./budget-cache.ts";

/**
 * Changes a copy of a budget, and is called again for each try. `mayBeDone` is true if an earlier
 * try may have been stored, because its response was lost.
 */
export type BudgetChange<Answer> = (budget: Budget, mayBeDone: boolean) => Answer;

interface Queued {
  readonly change: BudgetChange<unknown>;
  resolve(answer: unknown): void;
  reject(error: unknown): void;
}

/** Context of a {@link BudgetWriter}. */
export interface BudgetWriterDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Ends the wait for a store that does not answer. */
  readonly giveUp: AbortSignal;
}

/** Writes the budgets of a cache, and keeps the cache up to date with what it finds. */
export class BudgetWriter {
  readonly cache: BudgetCache;
  readonly #deps: BudgetWriterDeps;
  /** The changes that wait for the next commit. A budget is listed while `#drain` runs for it. */
  readonly #queues = new Map<string, Queued[]>();

  constructor(deps: BudgetWriterDeps, cache: BudgetCache) {
    this.#deps = deps;
    this.cache = cache;
  }

  /** Whether its worker has stopped or lost its session, so that changes are no longer stored. */
  get hasGivenUp(): boolean {
    return this.#deps.giveUp.aborted;
  }

  /**
   * Stores a change, and resolves to what it returned in its last try. Waits while the store is
   * unavailable, and rejects if `giveUp` aborts meanwhile, or on a permanent error.
   */
  change<Answer>(limit: LimitRecord, change: BudgetChange<Answer>): Promise<Answer> {
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    const semaphore = semaphoreOf(limit);
    const queue = this.#queues.get(semaphore) ?? [];
    queue.push({ change, resolve, reject });
    // Starts in a microtask, so that changes which are made together share the first commit too.
    if (!this.#queues.has(semaphore)) void Promise.resolve().then(() => this.#drain(limit, queue));
    this.#queues.set(semaphore, queue);
    return promise;
  }

  async #drain(limit: LimitRecord, queue: Queued[]): Promise<void> {
    while (queue.length > 0) {
      const changes = queue.splice(0);
      try {
        const answers = await this.#write(limit, changes);
        for (const [at, { resolve }] of changes.entries()) resolve(answers[at]);
      } catch (error) {
        for (const { reject } of changes) reject(error);
      }
    }
    this.#queues.delete(semaphoreOf(limit));
  }

  async #write(limit: LimitRecord, changes: readonly Queued[]): Promise<readonly unknown[]> {
    const { store, runtime, giveUp } = this.#deps;
    const semaphore = semaphoreOf(limit);
    const key = budgetKey(semaphore);
    for (let mayBeDone = false; ; giveUp.throwIfAborted()) {
      const cachedAt = this.cache.revisionOf(semaphore);
      const budget = this.cache.stored(limit, runtime.clock.now());
      const before = budget.record;
      const answers = changes.map(({ change }) => change(budget, mayBeDone));
      if (isDeepStrictEqual(budget.record, before)) return answers;
      // The nonce makes the value unique, so that after a lost response the key (the `witness`)
      // shows whether this write was applied. A refusal returns the current entry (`otherwise`).
      const value = encodeRecord({ ...budget.record, nonce: runtime.random.hex(8) });
      const guards = [keyUnchanged(key, cachedAt)];
      const part = { guards, writes: [put(key, value)], otherwise: [key], witness: key };
      const [result] = await commitUntilKnown(store, [part], runtime, giveUp);
      const { applied, revision, reads, resent } = result as PartResult;
      const stored = applied ? { key, value } : reads[0];
      this.cache.note(semaphore, stored, reads[0]?.modRevision ?? revision);
      if (applied) return answers;
      mayBeDone ||= resent === true;
    }
  }
}
