/** The load of `steady.ts`, and the commands of its program. */

/** Each kind of task has a queue of this name, and workers of its own. */
export type SteadyKind = "plain" | "fair";

/** With these numbers, a round of all customers takes five minutes. */
export const STEADY = {
  workersOfKind: 2,
  slots: 5,
  servedQueues: 20,
  meanMs: { plain: 1_000, fair: 10_000 },
  customers: 300,
  delayed: { count: 2_000, bytes: 10_000 },
} as const;

/** What a worker has done since its last report. */
export interface WorkerReport {
  readonly plainStarts: number;
  /** The customer of each fair task that has started. */
  readonly customers: readonly number[];
  /** The longest time for which a slot was free, or has been so far. */
  readonly pauseMs: number;
}

/** The commands of `program.ts`. */
export interface SteadyCommands {
  open: { readonly url: string; readonly checkout: string | undefined };
  /** Enqueues more than the workers can run in that time. */
  fill: { readonly minutes: number };
  /** Is answered when the first task starts. */
  serve: { readonly kind: SteadyKind };
  report: Record<never, never>;
}

/** What each command is answered with. */
export interface SteadyReplies {
  open: null;
  fill: null;
  serve: null;
  report: WorkerReport;
}
