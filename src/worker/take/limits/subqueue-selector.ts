/**
 * Finds the next task with limits that this worker can start in one queue.
 *
 * Such tasks wait in *subqueues*, one for each combination of limits and keys, which are sorted by
 * *position*. *Keyed* subqueues (with a limit key, or a `ready` limit) and *plain* ones are in
 * separate indexes. The search checks the first task (the *head*) of an index's first subqueue. If
 * that task cannot be taken, the subqueue is moved out of the way, and the search goes on:
 *
 * - If a limit is exhausted, the subqueue is *blocked*. It costs nothing until its *semaphore* (the
 *   permits of that limit and key) may have a permit again.
 * - If another worker should take the task, the subqueue is *left* to the others.
 * - If the task has expired, or costs more than a whole budget, it is dropped from memory. When the
 *   budget is raised, the subqueues are listed again.
 *
 * The search stops without a result at a subqueue of which only the store keys were read
 * (`keysOnly`), until its values are loaded.
 */
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { YIELD_MS } from "../arbiter/arbiter.ts";
import { mayHavePermits } from "./keys-only.ts";
import { type CachedSubqueue, limitsNeeded } from "./subqueue.ts";
import type { NextChoice, SubqueueIndex } from "./subqueue-index.ts";
import type { SubqueuesDeps, SubqueueTable } from "./subqueue-table.ts";

/** The most subqueues that one search checks. It continues in the next turn of the event loop. */
const CHECKS_MAX = 256;
/** Most semaphores whose skipped tasks are remembered. */
const OVER_BUDGET_MAX = 20_000;

/** Searches the subqueues of one queue. */
export class SubqueueSelector {
  /**
   * For each budget that a task has exceeded as a whole since the last listing: the limit, with its
   * cost, of the cheapest such task. By semaphore.
   */
  readonly overBudget: Map<string, LimitRecord> = new Map();
  readonly #deps: SubqueuesDeps;
  readonly #table: SubqueueTable;

  constructor(deps: SubqueuesDeps, table: SubqueueTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /**
   * The next task of both indexes: that of the higher priority, and at equal ones the plain one.
   */
  next(): NextChoice | undefined {
    const plain = this.nextIn(this.#table.plain);
    const keyed = this.nextIn(this.#table.keyed);
    if (!plain) return keyed;
    // If the keyed search has no result yet, its first unchecked subqueue counts. That one may have
    // a higher priority and need the same permit, so the plain task waits for it.
    const position = keyed?.position ?? this.#table.keyed.first?.state.position;
    return position !== undefined && position < readyLevel(plain.position) ? keyed : plain;
  }

  /** The next task of one index. The result is cached until the index changes. */
  nextIn(index: SubqueueIndex<CachedSubqueue>): NextChoice | undefined {
    index.next ??= this.#search(index) ?? "none";
    return index.next === "none" ? undefined : index.next;
  }

  /** The keyed subqueue at which the search has stopped, because its values have yet to be read. */
  get unloaded(): CachedSubqueue | undefined {
    const { keyed } = this.#table;
    const subqueue = typeof keyed.next === "object" ? undefined : keyed.first;
    return subqueue?.keysOnly && subqueue.waitUntil !== undefined ? subqueue : undefined;
  }

  /** Whether a budget may have been raised to the cost of a skipped task. */
  get missesTasks(): boolean {
    if (this.overBudget.size >= OVER_BUDGET_MAX) return true;
    return [...this.overBudget.values()].some((limit) => !this.#deps.permits.isOverBudget(limit));
  }

  #search(index: SubqueueIndex<CachedSubqueue>): NextChoice | undefined {
    if (!this.#deps.permits.known) return undefined;
    for (let checks = 0; checks < CHECKS_MAX; checks += 1) {
      const subqueue = index.first;
      const result = subqueue && this.#check(subqueue);
      if (result !== "continue") return result;
    }
    this.#deps.clock.nextTurn(() => {
      this.#table.reconsider();
      this.#deps.changed();
    });
    return undefined;
  }

  /**
   * Checks the first subqueue. Returns its task to take, or `"continue"` to go on searching, or
   * `undefined` if the search must wait until the subqueue's values are read.
   */
  #check(subqueue: CachedSubqueue): NextChoice | "continue" | undefined {
    const { permits, clock } = this.#deps;
    const table = this.#table;
    const { head } = subqueue.feed.window;
    const position = table.positionOf(subqueue);
    // The subqueue is empty, is filed under an outdated position, or must skip a turn.
    if (!head || position !== subqueue.state.position || table.roundRobin.skips(subqueue)) {
      table.update(subqueue);
      return "continue";
    }
    if (isTooLate(head, clock.now()) || this.#noteIfOverBudget(head)) {
      subqueue.feed.window.takeHead();
      table.update(subqueue);
      return "continue";
    }
    if (subqueue.keysOnly && mayHavePermits(head, permits))
      return this.#awaitValues(subqueue, head);
    const obstacle = permits.obstacle(limitsNeeded(head), head);
    if (obstacle) {
      if (obstacle.budget) permits.waits(limitsNeeded(head), head, obstacle);
      table.block(subqueue, obstacle);
      return "continue";
    }
    // `mayHavePermits` has just said no, but a rate limit has freed a permit since. A task without
    // its value cannot be taken, so check the subqueue again.
    if (subqueue.keysOnly) return "continue";
    const chosen = table.choice.choose(subqueue, head);
    if (chosen) return { subqueue, position, entry: chosen.entry, eligible: chosen.eligible };
    this.#leaveToOthers(subqueue, position, head);
    return "continue";
  }

  /** Requests the values of a keys-only subqueue that is next, unless it can be blocked instead. */
  #awaitValues(subqueue: CachedSubqueue, head: ReadyEntry): "continue" | undefined {
    const table = this.#table;
    // If the subqueues that are left to other workers will use up a shared limit, this worker would
    // read every subqueue, only to leave it too.
    const semaphore = table.choice.usedUpByLeft(limitsNeeded(head));
    if (semaphore !== undefined) {
      table.block(subqueue, { semaphore, until: this.#deps.clock.now() + YIELD_MS });
      return "continue";
    }
    table.waits.reached(subqueue);
    if (!table.loader.want(subqueue)) return undefined;
    table.loader.readAhead();
    this.#deps.changed();
    return undefined;
  }

  /**
   * Leaves a subqueue to other workers. If it competes with other subqueues for the last permits of
   * a semaphore, it is blocked on that semaphore for a moment instead. That also holds back the
   * subqueues behind it, which would otherwise use those permits first.
   */
  #leaveToOthers(subqueue: CachedSubqueue, position: string, head: ReadyEntry): void {
    const index = this.#table.indexOf(subqueue);
    const semaphore = this.#table.choice.contestedSemaphore(subqueue, head);
    if (semaphore === undefined) index.move(subqueue, { name: "left" });
    else {
      index.move(subqueue, { name: "blocked", position, semaphore });
      index.blocked.wakeAt(semaphore, this.#deps.clock.now() + YIELD_MS);
    }
  }

  /** Whether a task costs more than a whole budget. If so, that budget is remembered. */
  #noteIfOverBudget(task: ReadyEntry): boolean {
    const limit = limitsNeeded(task).find((each) => this.#deps.permits.isOverBudget(each));
    if (!limit) return false;
    const { cost = Number.POSITIVE_INFINITY } = this.overBudget.get(semaphoreOf(limit)) ?? {};
    const isFull = this.overBudget.size >= OVER_BUDGET_MAX;
    if (!isFull && (limit.cost ?? 0) < cost) this.overBudget.set(semaphoreOf(limit), limit);
    return true;
  }
}
