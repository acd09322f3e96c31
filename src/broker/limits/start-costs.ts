/**
 * What one attempt pays to its budgets: reserved in the cache, charged before the take, corrected
 * by the handler, and refunded if the handler never begins.
 *
 * A share is an amount that this task has added to a budget, and may refund. It has one owner, so
 * it is never freed twice: the take removes a workflow's shares from its state, and only the
 * attempt's outcome puts the remaining ones back. After a crash, they stay spent.
 */
import { publish } from "../../base/events/events.ts";
import type { AttemptCosts } from "../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../task/keys/limit-keys.ts";
import type { CostShare, Paid, Payment } from "../../task/records/budget-record.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { ReadyRecord } from "../../task/records/records.ts";
import type { Budget, Waiter } from "./budget.ts";
import type { BudgetLimit } from "./budget-cache.ts";
import type { BudgetWriter } from "./budget-writer.ts";

/** Most shares of one budget that a task can still free; it keeps the newest. */
const SHARES_MAX = 8;
/** A handler has at least this part of the period to begin, up to this time. */
const MARGIN_SHARE = 0.005;
const MARGIN_MS = 1_000;

interface Account {
  readonly limit: LimitRecord;
  /** This start pays; otherwise an earlier one of the workflow has. */
  readonly isNew: boolean;
  cost: number;
  /** What `cost` is to become. */
  wanted: number;
  shares: readonly CostShare[];
  /** The handler has set the cost. */
  real?: 1 | undefined;
  /** The real cost that the workflow had paid before it returned to the budget's subqueue. */
  readonly earlier: number;
  writing?: Promise<void> | undefined;
}

/** The costs of one attempt. */
export class StartCosts implements AttemptCosts {
  /** The handler must begin by this time, or its cost does not count long enough. */
  startBy: number | undefined;
  /** The budgets that had no capacity for the charge. */
  readonly lacking: string[] = [];
  readonly #awaited = new Set<string>();
  readonly #writer: BudgetWriter;
  readonly #accounts: readonly Account[];
  readonly #hadSteps: boolean;
  #reserved: readonly BudgetLimit[];
  #hasBegun = false;

  /** `charges` are reserved in the writer's cache. */
  constructor(writer: BudgetWriter, task: Partial<ReadyRecord>, charges: readonly BudgetLimit[]) {
    this.#writer = writer;
    this.#hadSteps = hasSteps(task);
    this.#reserved = charges;
    this.#accounts = (task.limits ?? []).flatMap((own): Account[] => {
      const limit = charges.find(({ name }) => name === own.name);
      const earlier = (task.steps && task.paid?.[earlierKey(own)]?.cost) || 0;
      if (limit) return [{ limit, isNew: true, cost: 0, wanted: limit.cost, shares: [], earlier }];
      const { cost, shares = [], real } = task.paid?.[semaphoreOf(own)] ?? {};
      if (cost === undefined) return [];
      return [{ limit: own, isNew: false, cost, wanted: cost, shares, real, earlier }];
    });
  }

  /** The names (`{limit}/{key}`) of its budgets. */
  get semaphores(): readonly string[] {
    return this.#accounts.map(({ limit }) => semaphoreOf(limit));
  }

  /**
   * The payments for the state of the running task. After a crash, only its first step proves that
   * a start has happened. So a task with steps of an earlier run lists no new payment yet.
   */
  get paid(): Paid {
    const paid = this.#accounts.filter(({ isNew }) => !isNew || !this.#hadSteps);
    return Object.fromEntries(paid.map(({ limit, cost }) => [semaphoreOf(limit), { cost }]));
  }

  /**
   * Charges the reserved costs, dated at least `marginMs` ahead. Returns whether all of them fit.
   * If not, or if the store throws, call {@link close}. Without a `waiter`, they fit into any
   * budget that is not overdrawn.
   */
  async charge(waiter: Waiter | undefined, marginMs: number): Promise<boolean> {
    const charges = this.#accounts.map(async (account) => {
      const { limit, isNew, wanted } = account;
      if (!isNew) return true;
      const share = await this.#writer.change(limit, (budget) => {
        if (budget.fitsAt(waiter ? wanted : 0, waiter) > budget.now) return undefined;
        const leastMs = Math.min(MARGIN_MS, budget.rate.perMs * MARGIN_SHARE);
        if (waiter) budget.forget(waiter.id);
        return budget.spend(wanted, Math.ceil(budget.now + Math.max(marginMs, leastMs)));
      });
      if (!share) {
        this.lacking.push(semaphoreOf(limit));
        return false;
      }
      Object.assign(account, { cost: wanted, shares: [share] });
      this.startBy = Math.min(this.startBy ?? share[1], share[1]);
      return true;
    });
    await Promise.allSettled(charges);
    this.#unreserve();
    return !(await Promise.all(charges)).includes(false);
  }

  begin(): void {
    this.#hasBegun = true;
  }

  set(cost: number, name: string | undefined): boolean {
    const named = this.#accounts.filter(({ limit }) => name === undefined || limit.name === name);
    for (const account of named) {
      account.real = 1;
      this.#setCost(account, Math.max(0, cost - account.earlier));
    }
    return named.length > 0;
  }

  refundEstimate(): void {
    for (const account of this.#accounts) if (!account.real) this.#setCost(account, 0);
  }

  waitFor(semaphores: readonly string[]): void {
    for (const semaphore of semaphores) this.#awaited.add(semaphore);
  }

  async close(isUnbegun = false, isReleased = false): Promise<Paid> {
    this.#unreserve();
    const stays = ({ isNew }: Account) => !isNew || (this.#hasBegun && !isUnbegun);
    for (const account of this.#accounts) if (!stays(account)) this.#setCost(account, 0);
    await Promise.all(this.#accounts.map(({ writing }) => writing));
    const paid: Record<string, Payment> = {};
    for (const account of this.#accounts) {
      const { limit, cost, shares, real } = account;
      const paysAgain = isReleased && this.#awaited.has(semaphoreOf(limit));
      const earlier = account.earlier + (paysAgain && real ? cost : 0);
      if (earlier > 0) paid[earlierKey(limit)] = { cost: earlier };
      if (paysAgain || !stays(account)) continue;
      paid[semaphoreOf(limit)] = { cost, shares, ...(real && { real }) };
    }
    return paid;
  }

  #unreserve(): void {
    for (const limit of this.#reserved) this.#writer.cache.reserve(semaphoreOf(limit), -limit.cost);
    this.#reserved = [];
  }

  #setCost(account: Account, cost: number): void {
    account.wanted = cost;
    if (cost !== account.cost) account.writing ??= this.#correct(account);
  }

  async #correct(account: Account): Promise<void> {
    while (account.wanted !== account.cost) {
      const more = account.wanted - account.cost;
      account.cost = account.wanted;
      try {
        account.shares = await this.#writer.change(account.limit, (budget, mayBeDone) =>
          more > 0
            ? withMore(budget, account.shares, more)
            : withLess(mayBeDone ? undefined : budget, account.shares, -more),
        );
      } catch (error) {
        // The failed write may have freed the shares, so they must not be freed again.
        account.shares = [];
        if (this.#writer.hasGivenUp) continue;
        publish("etask:loop:failed", { loop: `budget ${account.limit.name}`, error });
      }
    }
    account.writing = undefined;
  }
}

/** The key of `Account.earlier` among the payments. No budget's name begins with a space. */
function earlierKey(limit: LimitRecord): string {
  return ` ${semaphoreOf(limit)}`;
}

function withMore(
  budget: Budget,
  shares: readonly CostShare[],
  cost: number,
): readonly CostShare[] {
  return [...shares, budget.spend(cost, budget.now)].slice(-SHARES_MAX);
}

/** Takes `cost` from the newest shares, and frees it in the budget. Returns the rest. */
function withLess(
  budget: Budget | undefined,
  shares: readonly CostShare[],
  cost: number,
): CostShare[] {
  const rest: CostShare[] = [];
  let left = cost;
  for (const [slice, at, own] of shares.toReversed()) {
    const freed = Math.min(left, own);
    left -= freed;
    if (freed > 0) budget?.free([slice, at, freed]);
    if (freed < own) rest.unshift([slice, at, own - freed]);
  }
  return rest;
}
