/**
 * Finds the next task: that of the first subqueue, by position, whose limits let it start here.
 *
 * Subqueues that cannot start a task are blocked on the way, and cost nothing until their semaphore
 * may have a permit again. A task that costs more than a whole budget is skipped, and listed again
 * when the budget is raised.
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

/** Most subqueues checked at once, so that the process can do other work. */
const CHECKS_MAX = 256;
/** Most semaphores whose skipped tasks are remembered. */
const OVER_BUDGET_MAX = 20_000;

/** Searches the subqueues of one queue. */
export class SubqueueSelector {
  /** By semaphore: the limit of the cheapest task that was skipped since the last listing. */
  readonly overBudget: Map<string, LimitRecord> = new Map();
  readonly #deps: SubqueuesDeps;
  readonly #table: SubqueueTable;

  constructor(deps: SubqueuesDeps, table: SubqueueTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /** The next task; within a priority, the plain one. */
  next(): NextChoice | undefined {
    const plain = this.nextIn(this.#table.plain);
    const keyed = this.nextIn(this.#table.keyed);
    if (!plain) return keyed;
    // A subqueue that has yet to be checked may need the same permit more urgently.
    const position = keyed?.position ?? this.#table.keyed.first?.state.position;
    return position !== undefined && position < readyLevel(plain.position) ? keyed : plain;
  }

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

  /** The task to take from the first subqueue; `undefined` if the search must wait for its read. */
  #check(subqueue: CachedSubqueue): NextChoice | "continue" | undefined {
    const { permits, clock } = this.#deps;
    const table = this.#table;
    const { head } = subqueue.feed.window;
    const position = table.positionOf(subqueue);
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
    // Its rate limit has got a permit since the check above.
    if (subqueue.keysOnly) return "continue";
    const chosen = table.choice.choose(subqueue, head);
    if (chosen) return { subqueue, position, entry: chosen.entry, eligible: chosen.eligible };
    this.#leaveToOthers(subqueue, position, head);
    return "continue";
  }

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

  /** The subqueues that wait behind it for the same permits are left with it, for a moment. */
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
