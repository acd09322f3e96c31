/**
 * Tracks what one attempt of a task pays to its budgets. A budget is a rate limit in which each
 * start has a cost, such as an estimated number of tokens. It is named `{limit}/{key}`
 * (`semaphoreOf`). Take a workflow whose estimate is 100:
 *
 * 1. 100 is reserved in the worker's cache, before this object is created.
 * 2. `charge` writes it to the store, before the worker takes the task.
 * 3. `begin` notes that the handler has begun. Without that, `close` would refund the 100.
 * 4. The handler may `set` the real cost, say 70. Then 30 is refunded.
 * 5. `close` returns the payment of 70 for the task's state (`paid`). When the workflow resumes, it
 *    finds the payment there, and does not pay again.
 * 6. But if a step finds the budget overdrawn (`waitFor`), the workflow returns to its queue and
 *    pays again. The 70 is then stored as `prepaid`: a later `set(90)` leaves only 20 to pay.
 *
 * A `CostShare` is an amount that this task has added to a budget, and may refund. It is never
 * refunded twice: taking a workflow removes the shares from its state, and only the attempt's
 * outcome puts the remaining ones back. After a crash, they stay spent.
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
const MARGIN_FRACTION = 0.005;
const MARGIN_MS = 1_000;

/** The task's payment to one budget. */
interface Account {
  readonly limit: LimitRecord;
  /** True if this attempt pays; false if an earlier attempt of the workflow has paid. */
  readonly paysNow: boolean;
  /** The amount that has been charged, or is being written. */
  cost: number;
  /** What `cost` is to become. */
  wanted: number;
  shares: readonly CostShare[];
  /** The handler has set the cost. */
  real?: 1 | undefined;
  /** The real cost that the workflow had paid before it had to pay again (stage 6). */
  readonly prepaid: number;
  /** The running correction of `cost`, if there is one. */
  writing?: Promise<void> | undefined;
}

/** The costs of one attempt. */
export class StartCosts implements AttemptCosts {
  /** The handler must begin by this time, or its cost does not count long enough. */
  startBy: number | undefined;
  /** The budgets that had no capacity for the charge. */
  readonly fullBudgets: string[] = [];
  /** The budgets for which a step of the workflow has to wait. */
  readonly #awaited = new Set<string>();
  readonly #writer: BudgetWriter;
  readonly #accounts: readonly Account[];
  readonly #hadStepsBefore: boolean;
  #reserved: readonly BudgetLimit[];
  #hasBegun = false;

  /**
   * `charges` are the budgets that this attempt must pay; their costs are reserved in the writer's
   * cache. The task's other budgets get an account if `task.paid` has a payment for them.
   */
  constructor(writer: BudgetWriter, task: Partial<ReadyRecord>, charges: readonly BudgetLimit[]) {
    this.#writer = writer;
    this.#hadStepsBefore = hasSteps(task);
    this.#reserved = charges;
    this.#accounts = (task.limits ?? []).flatMap((limit): Account[] => {
      const prepaid = (task.steps && task.paid?.[prepaidKey(limit)]?.cost) || 0;
      const due = charges.find(({ name }) => name === limit.name);
      if (due)
        return [{ limit: due, paysNow: true, cost: 0, wanted: due.cost, shares: [], prepaid }];
      const { cost, shares = [], real } = task.paid?.[semaphoreOf(limit)] ?? {};
      if (cost === undefined) return [];
      return [{ limit, paysNow: false, cost, wanted: cost, shares, real, prepaid }];
    });
  }

  /** The names (`{limit}/{key}`) of its budgets. */
  get budgetNames(): readonly string[] {
    return this.#accounts.map(({ limit }) => semaphoreOf(limit));
  }

  /**
   * The payments to store with the take, in case the worker crashes. The next attempt trusts them
   * only if the task has steps, which show that the handler began. If it has steps already, they
   * would vouch for a handler that never began, so this attempt's own payments are left out.
   */
  get paid(): Paid {
    const paid = this.#accounts.filter(({ paysNow }) => !paysNow || !this.#hadStepsBefore);
    return Object.fromEntries(paid.map(({ limit, cost }) => [semaphoreOf(limit), { cost }]));
  }

  /**
   * Charges the reserved costs, dated at least `marginMs` ahead. Returns whether all of them fit.
   * If not, or if the store throws, call {@link close}. `waiter` is the task's rank among those
   * that wait for the budget. Without it, a cost fits into any budget that is not overdrawn.
   */
  async charge(waiter: Waiter | undefined, marginMs: number): Promise<boolean> {
    const charges = this.#accounts.map(async (account) => {
      const { limit, paysNow, wanted } = account;
      if (!paysNow) return true;
      const share = await this.#writer.change(limit, (budget) => {
        if (budget.fitsAt(waiter ? wanted : 0, waiter) > budget.now) return undefined;
        const leastMs = Math.min(MARGIN_MS, budget.rate.perMs * MARGIN_FRACTION);
        if (waiter) budget.forget(waiter.id);
        return budget.spend(wanted, Math.ceil(budget.now + Math.max(marginMs, leastMs)));
      });
      if (!share) {
        this.fullBudgets.push(semaphoreOf(limit));
        return false;
      }
      Object.assign(account, { cost: wanted, shares: [share] });
      const [, datedAt] = share;
      this.startBy = Math.min(this.startBy ?? datedAt, datedAt);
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

  /** Sets the real cost for the budget `name`, or for all. Returns whether there is such a one. */
  set(cost: number, name: string | undefined): boolean {
    const named = this.#accounts.filter(({ limit }) => name === undefined || limit.name === name);
    for (const account of named) {
      account.real = 1;
      this.#setCost(account, Math.max(0, cost - account.prepaid));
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
   * Refunds this attempt's payments if the handler has not begun, or if `isUnbegun`. Returns the
   * payments to store in the task's state. If the task returns to its queue (`isReleased`), those
   * to the budgets of `waitFor` are left out (stage 6). Never rejects.
   */
  async close(isUnbegun = false, isReleased = false): Promise<Paid> {
    this.#unreserve();
    const isRefunded = ({ paysNow }: Account) => paysNow && (!this.#hasBegun || isUnbegun);
    for (const account of this.#accounts) if (isRefunded(account)) this.#setCost(account, 0);
    await Promise.all(this.#accounts.map(({ writing }) => writing));
    const paid: Record<string, Payment> = {};
    for (const account of this.#accounts) {
      const { limit, cost, shares, real } = account;
      const paysAgain = isReleased && this.#awaited.has(semaphoreOf(limit));
      const prepaid = account.prepaid + (paysAgain && real ? cost : 0);
      if (prepaid > 0) paid[prepaidKey(limit)] = { cost: prepaid };
      if (paysAgain || isRefunded(account)) continue;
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
            ? chargeMore(budget, account.shares, more)
            : refund(mayBeDone ? undefined : budget, account.shares, -more),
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

/** The key of `prepaid` among the stored payments. No budget's name begins with a space. */
function prepaidKey(limit: LimitRecord): string {
  return ` ${semaphoreOf(limit)}`;
}

/** Charges a further `cost` to the budget, and returns the shares with the new one. */
function chargeMore(budget: Budget, shares: readonly CostShare[], cost: number): CostShare[] {
  return [...shares, budget.spend(cost, budget.now)].slice(-SHARES_MAX);
}

/** Takes `cost` from the newest shares, and refunds it to `budget` if given. Returns the rest. */
function refund(budget: Budget | undefined, shares: readonly CostShare[], cost: number) {
  const rest: CostShare[] = [];
  let toRefund = cost;
  for (const [slice, at, amount] of shares.toReversed()) {
    const freed = Math.min(toRefund, amount);
    toRefund -= freed;
    if (freed > 0) budget?.free([slice, at, freed]);
    if (freed < amount) rest.unshift([slice, at, amount - freed]);
  }
  return rest;
}
