/**
 * Tracks what one attempt of a task pays to its budgets. A budget is a rate limit in which each
 * start has a cost, such as an estimated number of tokens. It is named `{limit}/{key}`
 * (`semaphoreOf`). A payment goes through these stages:
 *
 * 1. The estimated cost is reserved in the worker's cache, before this object is created.
 * 2. `charge` writes it to the store, before the worker takes the task.
 * 3. `begin` notes that the handler has begun. The handler may then `set` the real cost, and the
 *    difference is charged or refunded.
 * 4. `close` refunds the cost if the handler never began, and returns the payments, which are
 *    stored in the task's state (`paid`). A workflow that resumes finds them there, and does not
 *    pay again.
 *
 * A "share" is an amount that this task has added to a budget, and may refund:
 * `[time slice, time, cost]`. A share has one owner, so it is never refunded twice: taking a
 * workflow removes the shares from its state, and only the attempt's outcome puts the remaining
 * ones back. After a crash, they stay spent.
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
/**
 * A charge is dated ahead to give the handler time to begin: by at least this fraction of the
 * budget's period, or by `MARGIN_MS` if that is less.
 */
const MARGIN_SHARE = 0.005;
const MARGIN_MS = 1_000;

/** The task's payment to one budget. */
interface Account {
  readonly limit: LimitRecord;
  /** True if this attempt pays; false if an earlier attempt of the workflow has paid. */
  readonly isNew: boolean;
  /** The amount that has been charged, or is being written. */
  cost: number;
  /** What `cost` is to become. */
  wanted: number;
  shares: readonly CostShare[];
  /** The handler has set the cost. */
  real?: 1 | undefined;
  /**
   * The real cost that the workflow had paid before it had to wait for this budget and pay again.
   * It is subtracted from the cost that the handler sets.
   */
  readonly earlier: number;
  /** The running correction of `cost`, if there is one. */
  writing?: Promise<void> | undefined;
}

/** The costs of one attempt. */
export class StartCosts implements AttemptCosts {
  /** The handler must begin by this time, or its cost does not count long enough. */
  startBy: number | undefined;
  /** The budgets that had no capacity for the charge. */
  readonly lacking: string[] = [];
  /** The budgets for which a step of the workflow has to wait. */
  readonly #awaited = new Set<string>();
  readonly #writer: BudgetWriter;
  readonly #accounts: readonly Account[];
  /** Whether the task had recorded steps before this attempt. */
  readonly #hadSteps: boolean;
  #reserved: readonly BudgetLimit[];
  #hasBegun = false;

  /**
   * `charges` are the budgets that this attempt must pay; their costs are reserved in the writer's
   * cache. The task's other budgets get an account if `task.paid` has a payment for them.
   */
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
   * The payments to store when the task is taken. After a crash, a stored payment counts only if
   * the task has steps, which prove that its handler began. Steps from before this attempt prove
   * nothing about a new payment, so a task that has some lists no new payment yet.
   */
  get paid(): Paid {
    const paid = this.#accounts.filter(({ isNew }) => !isNew || !this.#hadSteps);
    return Object.fromEntries(paid.map(({ limit, cost }) => [semaphoreOf(limit), { cost }]));
  }

  /**
   * Charges the reserved costs, dated at least `marginMs` ahead. Returns whether all of them fit.
   * If not, or if the store throws, call {@link close}. `waiter` is the task's rank among those
   * that wait for the budget. Without it, a cost fits into any budget that is not overdrawn.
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

  /** Notes that the handler begins, so the charge is no longer refunded by `close`. */
  begin(): void {
    this.#hasBegun = true;
  }

  /**
   * Sets the real cost for the budget `name`, or for all. Returns whether there is such a budget.
   */
  set(cost: number, name: string | undefined): boolean {
    const named = this.#accounts.filter(({ limit }) => name === undefined || limit.name === name);
    for (const account of named) {
      account.real = 1;
      this.#setCost(account, Math.max(0, cost - account.earlier));
    }
    return named.length > 0;
  }

  /** Refunds the estimates, because the steps pay for themselves. A real cost stays. */
  refundEstimate(): void {
    for (const account of this.#accounts) if (!account.real) this.#setCost(account, 0);
  }

  /** Notes the budgets that keep a step from starting; see `close`. */
  waitFor(semaphores: readonly string[]): void {
    for (const semaphore of semaphores) this.#awaited.add(semaphore);
  }

  /**
   * Ends the attempt's payments, and returns those to store in the task's state. Never rejects. A
   * new payment is refunded if the handler has not begun, or if `isUnbegun`. If the task returns to
   * its queue (`isReleased`), the payments to the budgets of `waitFor` are left out, so that it
   * waits for these budgets and pays again like a new task.
   */
  async close(isUnbegun = false, isReleased = false): Promise<Paid> {
    this.#unreserve();
    const staysPaid = ({ isNew }: Account) => !isNew || (this.#hasBegun && !isUnbegun);
    for (const account of this.#accounts) if (!staysPaid(account)) this.#setCost(account, 0);
    await Promise.all(this.#accounts.map(({ writing }) => writing));
    const paid: Record<string, Payment> = {};
    for (const account of this.#accounts) {
      const { limit, cost, shares, real } = account;
      const paysAgain = isReleased && this.#awaited.has(semaphoreOf(limit));
      const earlier = account.earlier + (paysAgain && real ? cost : 0);
      if (earlier > 0) paid[earlierKey(limit)] = { cost: earlier };
      if (paysAgain || !staysPaid(account)) continue;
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

  /** Charges or refunds the difference between `wanted` and `cost`, until there is none. */
  async #correct(account: Account): Promise<void> {
    while (account.wanted !== account.cost) {
      const more = account.wanted - account.cost;
      account.cost = account.wanted;
      try {
        // `mayBeDone`: an earlier try may have been stored, so a refund must not be repeated.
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

/** Charges a further `cost` to the budget, and returns the shares with the new one. */
function withMore(
  budget: Budget,
  shares: readonly CostShare[],
  cost: number,
): readonly CostShare[] {
  return [...shares, budget.spend(cost, budget.now)].slice(-SHARES_MAX);
}

/** Takes `cost` from the newest shares, and refunds it to `budget` if given. Returns the rest. */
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
