/**
 * Changes budgets by compare-and-swap. Each has one commit under way at a time, and the changes
 * that arrive meanwhile share the next one, so a batch of takes is charged by one write.
 *
 * If an answer is lost and another process writes before the commit is repeated, nothing tells
 * whether it was applied. Charges are then made again, and refunds are not: a budget may count too
 * much for one period, but never too little.
 */
import { isDeepStrictEqual } from "node:util";
import { createDeferred } from "../../base/async/deferred.ts";
import type { Runtime } from "../../base/async/loop.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { budgetKey, semaphoreOf } from "../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { Budget } from "./budget.ts";
import type { BudgetCache } from "./budget-cache.ts";

/** Changes a copy of a budget, once for each try. `mayBeDone`: an earlier try may be stored. */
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
  readonly #queues = new Map<string, Queued[]>();

  constructor(deps: BudgetWriterDeps, cache: BudgetCache) {
    this.#deps = deps;
    this.cache = cache;
  }

  /** Whether its worker has stopped or lost its session, so that changes are no longer stored. */
  get hasGivenUp(): boolean {
    return this.#deps.giveUp.aborted;
  }

  /** Stores a change, and returns the answer of its last try. Throws like `commitUntilKnown`. */
  change<Answer>(limit: LimitRecord, change: BudgetChange<Answer>): Promise<Answer> {
    const { promise, resolve, reject } = createDeferred<Answer>();
    const semaphore = semaphoreOf(limit);
    const queue = this.#queues.get(semaphore) ?? [];
    queue.push({ change, resolve, reject });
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
