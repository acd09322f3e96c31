/**
 * The fields that a task carries from one state to the next: its counters, and a few times, flags
 * and permits (its shares of limits). The key that lists a pending task in its queue has a copy, so
 * that a worker can take the task without reading its state. `current.ts` interprets the counters,
 * and `next-counts.ts` changes them.
 */
import type { Paid } from "./budget-record.ts";
import type { FieldTypes, RecordOf } from "./record-schema.ts";

/** The field types that {@link COUNT_FIELDS} can name. */
export interface CountFieldTypes extends FieldTypes {
  /** The keys of permits. */
  readonly permits: readonly string[];
  readonly paid: Paid;
}

/** The fields of {@link Counts}, in the order in which they are written. */
export const COUNT_FIELDS = {
  /** Attempts begun, not counting those given back or snoozed. */
  attempt: "number",
  /** Of `attempt`: those whose worker died, if the task is blamed for that. */
  lost: "number?",
  /** How often in a row a worker died with this as the last crash suspect that it had started. */
  accused: "number?",
  /**
   * Of `attempt`: those that are written off, and count neither against the retry policy nor as
   * `lost`. Examples are the attempts before a manual retry, and lost ones without blame.
   */
  spent: "number?",
  /** How often the handler snoozed the task, or the workflow went to sleep. */
  snoozed: "number?",
  /** Of `snoozed`: sleeps, pauses and new starts by `again()`. Users see none as a snooze. */
  slept: "number?",
  /** When the first attempt started. Set once the task waits again, since `takenAt` will change. */
  firstAt: "number?",
  /** When the current attempt started, if the workflow has slept since. */
  attemptAt: "number?",
  /** How often in a row an agent stopped while it had the task. */
  stopped: "number?",
  /** How often an agent has begun a method for the task. */
  accepted: "number?",
  /** How often the task was given back because no agent accepted its call. */
  refused: "number?",
  /** Of `attempt`: those that were lost before an agent accepted the call, and so did no work. */
  unbegun: "number?",
  /** 1, plus the manual retries; absent: 1. */
  generation: "number?",
  /** 1 if there may be entries under `log/` or `stream/`. */
  logged: "number?",
  /** 1 if there may be entries under `step/`, and child tasks. */
  steps: "number?",
  /** Set once a step with an undo has begun; see `UNDO`. */
  undo: "number?",
  /** Set with `steps`: the trace of all attempts, as `traceparent`. */
  trace: "text?",
  /** How many log lines and progress reports the handler has written. A replay skips as many. */
  told: "number?",
  /** The revision of the last event, such as a result, that the handler had received by then. */
  toldAt: "number?",
  /**
   * How long the handler waits for its steps in memory before the workflow goes to sleep, if longer
   * than usual. It is raised when a sleep has interrupted a branch that was still working.
   */
  awakeMs: "number?",
  /** Since when the task is paused, or its input refused; see `task/steps/paused.ts`. */
  pausedAt: "number?",
  /** The keys of the permits that the task holds until it ends, also while it waits. */
  kept: "permits?",
  /** The costs that this run has paid to budgets (rate limits with costs). */
  paid: "paid?",
} as const;

/** The counters of a task. */
export interface Counts extends RecordOf<typeof COUNT_FIELDS, CountFieldTypes> {}

const NUMERIC_COUNTS = Object.entries(COUNT_FIELDS)
  .filter(([, kind]) => kind.startsWith("number"))
  .map(([member]) => member as keyof Counts);

/** The counters of a task, without those at their default. */
export function countsOf(from: Partial<Counts>): Counts {
  const counts: Record<string, unknown> = { attempt: from.attempt ?? 0 };
  for (const member of NUMERIC_COUNTS) if (from[member]) counts[member] = from[member];
  if (from.trace !== undefined) counts.trace = from.trace;
  if (from.kept !== undefined) counts.kept = from.kept;
  if (from.paid !== undefined) counts.paid = from.paid;
  return counts as unknown as Counts;
}
