/**
 * Finds the next task with limits that this worker can start in one queue. Such tasks wait in
 * subqueues, one for each combination of limits and keys (`subqueue.ts`).
 *
 * Subqueues that go round-robin (`keyed`) and those that go by age (`plain`) are in separate
 * indexes. The search checks the first task of an index's first subqueue. If that task cannot be
 * taken, it is moved out of the way, and the search goes on. So a search changes the table:
 *
 * - If a limit is exhausted, the subqueue is blocked until that limit may have a permit again.
 * - If the store has no space for the task, it is blocked for a moment.
 * - If its type is paused, it is dropped from memory, or holds up its key (`paused-keys.ts`).
 * - If another worker should take the task, the subqueue is left to the others.
 * - If the task has expired, or costs more than a whole budget, it is dropped from memory. When the
 *   budget is raised, the subqueues are listed again.
 *
 * At a subqueue of which only the store keys were read, the search waits for the values.
 */
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import { SPACE_POLL_MS } from "../../../broker/space/space-gauge.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { priorityTextIn } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { YIELD_MS } from "../arbiter/arbiter.ts";
import { waitsForSpace } from "../may-start.ts";
import { mayHavePermits } from "./keys-only.ts";
import { isHeldBefore, pauseSemaphoresOf } from "./paused-keys.ts";
import { type CachedSubqueue, limitsNeeded } from "./subqueue.ts";
import type { NextChoice, SubqueueIndex } from "./subqueue-index.ts";
import type { SubqueuesDeps, SubqueueTable } from "./subqueue-table.ts";

/** The most subqueues that one search checks. It continues in the next turn of the event loop. */
const CHECKS_MAX = 256;
/** Most semaphores whose skipped tasks are remembered. */
const OVER_BUDGET_MAX = 20_000;

/** Stands for a semaphore while a subqueue waits for space. No limit has such a name. */
const SPACE = " space";

type SearchStep = "continue" | "await-values";

/** Searches the subqueues of one queue. */
export class SubqueueSelector {
  /** By budget and key: the limit of the cheapest task that was dropped for exceeding it. */
  readonly overBudget: Map<string, LimitRecord> = new Map();
  readonly #deps: SubqueuesDeps;
  readonly #table: SubqueueTable;

  constructor(deps: SubqueuesDeps, table: SubqueueTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /** The next task of both indexes: the more urgent one, and at equal priority the plain one. */
  next(): NextChoice | undefined {
    const plain = this.nextIn(this.#table.plain);
    const keyed = this.nextIn(this.#table.keyed);
    if (!plain) return keyed;
    // If the keyed search has no result yet, its first unchecked subqueue counts. That one may have
    // a higher priority and need the same permit, so the plain task waits for it.
    const position = keyed?.position ?? this.#table.keyed.first?.state.position;
    return position !== undefined && position < priorityTextIn(plain.position) ? keyed : plain;
  }

  /** The next task of one index. The result is cached until the index changes. */
  nextIn(index: SubqueueIndex<CachedSubqueue>): NextChoice | undefined {
    const cached = index.next;
    if (cached && cached !== "none" && waitsForSpace(cached.entry, this.#deps))
      index.next = undefined;
    index.next ??= this.#search(index) ?? "none";
    return index.next === "none" ? undefined : index.next;
  }

  /** The keyed subqueue at which the search has stopped, because its values have yet to be read. */
  get awaitingValues(): CachedSubqueue | undefined {
    const { keyed } = this.#table;
    const hasResult = keyed.next !== undefined && keyed.next !== "none";
    const subqueue = hasResult ? undefined : keyed.first;
    return subqueue?.keysOnly && subqueue.loadWait !== undefined ? subqueue : undefined;
  }

  /** Whether a budget may have been raised to the cost of a skipped task. */
  get mayFitSkippedTasks(): boolean {
    if (this.overBudget.size >= OVER_BUDGET_MAX) return true;
    return [...this.overBudget.values()].some((limit) => !this.#deps.permits.isOverBudget(limit));
  }

  #search(index: SubqueueIndex<CachedSubqueue>): NextChoice | undefined {
    if (!this.#deps.permits.isLoaded) return undefined;
    for (let checks = 0; checks < CHECKS_MAX; checks += 1) {
      const subqueue = index.first;
      if (!subqueue) return undefined;
      const result = this.#check(subqueue);
      if (result !== "continue") return result === "await-values" ? undefined : result;
    }
    this.#deps.runtime.clock.nextTurn(() => {
      this.#table.discardChoices();
      this.#deps.changed();
    });
    return undefined;
  }

  /** Returns the first subqueue's task to take, or how the search goes on without one. */
  #check(subqueue: CachedSubqueue): NextChoice | SearchStep {
    const { permits, runtime } = this.#deps;
    const table = this.#table;
    const { head } = subqueue.feed.window;
    const position = table.positionOf(subqueue);
    // The subqueue is empty, is filed under an outdated position, or must skip a turn.
    if (!head || position !== subqueue.state.position || table.roundRobin.skipIfAhead(subqueue)) {
      table.update(subqueue);
      return "continue";
    }
    if (isTooLate(head, runtime.clock.now()) || this.#noteIfOverBudget(head)) {
      subqueue.feed.window.takeHead();
      table.update(subqueue);
      return "continue";
    }
    if (subqueue.keysOnly && mayHavePermits(head, permits))
      return this.#awaitValues(subqueue, head);
    if (this.#setAsideForPause(subqueue, head, position)) return "continue";
    const obstacle = permits.obstacle(limitsNeeded(head), head);
    if (obstacle) {
      if (obstacle.budget) permits.noteBudgetWait(limitsNeeded(head), head, obstacle);
      table.block(subqueue, obstacle);
      return "continue";
    }
    // `mayHavePermits` has just said no, but a rate limit has freed a permit since. A task without
    // its value cannot be taken, so check the subqueue again.
    if (subqueue.keysOnly) return "continue";
    if (waitsForSpace(head, this.#deps)) {
      table.block(subqueue, { semaphore: SPACE, until: runtime.clock.now() + SPACE_POLL_MS });
      return "continue";
    }
    const chosen = table.choice.choose(subqueue, head);
    if (chosen) return { subqueue, position, entry: chosen.entry, eligible: chosen.eligible };
    this.#leaveToOthers(subqueue, position, head);
    return "continue";
  }

  /** Blocks the subqueue or drops its head, if a pause demands that. Returns whether it did. */
  #setAsideForPause(subqueue: CachedSubqueue, head: ReadyEntry, position: string): boolean {
    const { settings, isStrict } = this.#deps;
    // The type of a keys-only task is unknown. In a strict queue, the picker stops at a paused one.
    if (!settings.hasPausedTypes || subqueue.keysOnly || isStrict()) return false;
    const table = this.#table;
    const isPaused = settings.isPaused(head.record.name);
    const semaphore = pauseSemaphoresOf(head, this.#deps).find(
      (each) => isPaused || isHeldBefore(table, each, position),
    );
    if (semaphore !== undefined) {
      table.block(subqueue, { semaphore, until: Number.POSITIVE_INFINITY });
    } else if (isPaused) {
      subqueue.feed.window.takeHead();
      table.update(subqueue);
    }
    return semaphore !== undefined || isPaused;
  }

  /** Requests the values of a keys-only subqueue that is next, unless it can be blocked instead. */
  #awaitValues(subqueue: CachedSubqueue, head: ReadyEntry): SearchStep {
    const table = this.#table;
    // If the subqueues that are left to other workers will use up a shared limit, this worker would
    // read every subqueue, only to leave it too.
    const semaphore = table.choice.semaphoreUsedUpByOthers(limitsNeeded(head));
    if (semaphore !== undefined) {
      table.block(subqueue, { semaphore, until: this.#deps.runtime.clock.now() + YIELD_MS });
      return "continue";
    }
    table.waits.beginForValues(subqueue);
    if (table.loader.want(subqueue)) {
      table.loader.readAhead();
      this.#deps.changed();
    }
    return "await-values";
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
      index.blocked.wakeAt(semaphore, this.#deps.runtime.clock.now() + YIELD_MS);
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
