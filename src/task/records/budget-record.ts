/**
 * The stored records of *budgets*. A budget is a rate limit in which each start of a task has a
 * cost, such as a number of tokens. The budget's record lists the recent costs, and each task's
 * state notes what the task has paid, so that it can free that cost again. The rules are in
 * `broker/limits/budget.ts`.
 */
import {
  COMMON,
  type Decoder,
  decoder,
  type FieldTypes,
  isListOf,
  isObject,
  type RecordOf,
  typeGuardFor,
  type Validators,
} from "./record-schema.ts";

/**
 * The summed cost of starts that are close in time, with the times of the first and the last. The
 * time of the first identifies the slice.
 */
export type Slice = readonly [first: number, last: number, cost: number];

/** What one task has added to a slice, and when. */
export type CostShare = readonly [slice: number, at: number, cost: number];

/** What a task has paid to one budget. Only the attempt that has the `shares` may free them. */
export interface Payment {
  /** The total. */
  readonly cost: number;
  readonly shares?: readonly CostShare[];
  /** The handler has set `cost`, so it is no estimate. */
  readonly real?: 1;
}

/** The payments of a task, by budget (`{limit}/{key}`). */
export type Paid = Readonly<Record<string, Payment>>;

const NEXT = {
  id: "id",
  /** The key prefix of its *subqueue*: the tasks in its queue with the same limits and keys. */
  line: "text",
  /** Its priority, and since when it has waited for a budget; the lowest goes first. */
  rank: "text",
  cost: "number",
  /** No capacity is kept after this time, because the task may have no worker any more. */
  until: "number",
} as const;

/** The waiting task for which a budget keeps capacity. */
export interface NextRecord extends RecordOf<typeof NEXT> {}

interface BudgetFieldTypes extends FieldTypes {
  readonly slices: readonly Slice[];
  readonly next: NextRecord;
}

const BUDGET = { perMs: "number", slices: "slices", next: "next?" } as const;

/** `permit/$/{name}/{key}`: the costs of recent starts. */
export interface BudgetRecord extends RecordOf<typeof BUDGET, BudgetFieldTypes> {}

const VALIDATORS: Validators<BudgetFieldTypes> = {
  ...COMMON,
  slices: (value) => isListOf(value, isThreeNumbers),
  next: typeGuardFor(COMMON, NEXT),
};

/** Reads the record of a budget. */
export const decodeBudget: Decoder<BudgetRecord> = decoder(VALIDATORS, BUDGET);

/** Whether `given` is a valid {@link Paid}. */
export function isPaid(given: unknown): boolean {
  const isPayment = (each: unknown) =>
    isObject(each) && Number.isFinite(each.cost) && isListOf(each.shares ?? [], isThreeNumbers);
  return isObject(given) && Object.values(given).every(isPayment);
}

function isThreeNumbers(given: unknown): boolean {
  return Array.isArray(given) && given.length === 3 && given.every(Number.isFinite);
}
