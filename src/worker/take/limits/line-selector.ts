/**
 * Finds the next task: that of the first line, by position, whose limits let it start here.
 *
 * Lines that cannot start a task are blocked on the way, and cost nothing until their pool may have
 * a permit again. A task that costs more than a whole budget is skipped, and listed again when the
 * budget is raised.
 */
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import { poolOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { BRIEF_MS } from "../turns/turns.ts";
import { type CachedLine, limitsNeeded } from "./line.ts";
import type { LineIndex, NextInLine } from "./line-index.ts";
import type { LinesDeps, LineTable } from "./line-table.ts";
import { mayHavePermits } from "./stubs.ts";

/** Most lines checked at once, so that the process can do other work. */
const CHECKS_MAX = 256;
/** Most pools whose skipped tasks are remembered. */
const OVER_BUDGET_MAX = 20_000;

/** Searches the lines of one queue. */
export class LineSelector {
  /** By pool: the limit of the cheapest task that was skipped since the last listing. */
  readonly overBudget: Map<string, LimitRecord> = new Map();
  readonly #deps: LinesDeps;
  readonly #table: LineTable;

  constructor(deps: LinesDeps, table: LineTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /** The next task; within a priority, the plain one. */
  next(): NextInLine | undefined {
    const plain = this.nextIn(this.#table.plain);
    const keyed = this.nextIn(this.#table.keyed);
    if (!plain) return keyed;
    // A line that has yet to be checked may need the same permit more urgently.
    const position = keyed?.position ?? this.#table.keyed.first?.state.position;
    return position !== undefined && position < readyLevel(plain.position) ? keyed : plain;
  }

  nextIn(index: LineIndex<CachedLine>): NextInLine | undefined {
    index.next ??= this.#search(index) ?? "none";
    return index.next === "none" ? undefined : index.next;
  }

  /** The keyed line at which the search has stopped, because its values have yet to be read. */
  get unloaded(): CachedLine | undefined {
    const { keyed } = this.#table;
    const line = typeof keyed.next === "object" ? undefined : keyed.first;
    return line?.keysOnly && line.waitUntil !== undefined ? line : undefined;
  }

  /** Whether a budget may have been raised to the cost of a skipped task. */
  get missesTasks(): boolean {
    if (this.overBudget.size >= OVER_BUDGET_MAX) return true;
    return [...this.overBudget.values()].some((limit) => !this.#deps.permits.isOverBudget(limit));
  }

  #search(index: LineIndex<CachedLine>): NextInLine | undefined {
    if (!this.#deps.permits.known) return undefined;
    for (let checks = 0; checks < CHECKS_MAX; checks += 1) {
      const line = index.first;
      const result = line && this.#check(line);
      if (result !== "continue") return result;
    }
    this.#deps.clock.nextTurn(() => {
      this.#table.reconsider();
      this.#deps.changed();
    });
    return undefined;
  }

  /** The task to take from the first line; `undefined` if the search must wait for its read. */
  #check(line: CachedLine): NextInLine | "continue" | undefined {
    const { permits, clock } = this.#deps;
    const table = this.#table;
    const { head } = line.feed.window;
    const position = table.positionOf(line);
    if (!head || position !== line.state.position || table.roundRobin.skips(line)) {
      table.update(line);
      return "continue";
    }
    if (isTooLate(head, clock.now()) || this.#noteIfOverBudget(head)) {
      line.feed.window.takeHead();
      table.update(line);
      return "continue";
    }
    if (line.keysOnly && mayHavePermits(head, permits)) return this.#awaitValues(line, head);
    const obstacle = permits.obstacle(limitsNeeded(head), head);
    if (obstacle) {
      if (obstacle.budget) permits.waits(limitsNeeded(head), head, obstacle);
      table.block(line, obstacle);
      return "continue";
    }
    // Its rate limit has got a permit since the check above.
    if (line.keysOnly) return "continue";
    const chosen = table.choice.choose(line, head);
    if (chosen) return { line, position, entry: chosen.entry, turn: chosen.turn };
    this.#leaveToOthers(line, position, head);
    return "continue";
  }

  #awaitValues(line: CachedLine, head: ReadyEntry): "continue" | undefined {
    const table = this.#table;
    // If the lines that are left to other workers will use up a shared limit, this worker would
    // read every line, only to leave it too.
    const pool = table.choice.usedUpByLeft(limitsNeeded(head));
    if (pool !== undefined) {
      table.block(line, { pool, until: this.#deps.clock.now() + BRIEF_MS });
      return "continue";
    }
    table.waits.reached(line);
    if (!table.loader.want(line)) return undefined;
    table.loader.readAhead();
    this.#deps.changed();
    return undefined;
  }

  /** The lines that wait behind it for the same permits are left with it, for a moment. */
  #leaveToOthers(line: CachedLine, position: string, head: ReadyEntry): void {
    const index = this.#table.indexOf(line);
    const pool = this.#table.choice.contestedPool(line, head);
    index.move(line, pool === undefined ? { name: "left" } : { name: "blocked", position, pool });
    if (pool !== undefined) index.blocked.wakeAt(pool, this.#deps.clock.now() + BRIEF_MS);
  }

  /** Whether a task costs more than a whole budget. If so, that budget is remembered. */
  #noteIfOverBudget(task: ReadyEntry): boolean {
    const limit = limitsNeeded(task).find((each) => this.#deps.permits.isOverBudget(each));
    if (!limit) return false;
    const { cost = Number.POSITIVE_INFINITY } = this.overBudget.get(poolOf(limit)) ?? {};
    const isFull = this.overBudget.size >= OVER_BUDGET_MAX;
    if (!isFull && (limit.cost ?? 0) < cost) this.overBudget.set(poolOf(limit), limit);
    return true;
  }
}
