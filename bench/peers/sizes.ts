import type { Limit } from "./contender.ts";

/** How much is measured. Every scenario is bounded in count and in time, whoever is faster. */
export interface Sizes {
  readonly rounds: number;
  /** So many for what is beside the main scenarios. */
  readonly sideRounds: number;
  /** Nothing new is begun after so long. */
  readonly minutesMax: number;
  /** How long programs enqueue before anything is measured, and then work for each of them. */
  readonly warmUp: {
    readonly enqueueMs: number;
    readonly workMs: number;
    /** They do so again with this one. */
    readonly limit?: Limit;
  };
  /** What the tasks of a scenario about enqueueing are limited to. */
  readonly enqueue: { readonly count: number; readonly forMs: number };
  readonly bulk: { readonly count: number; readonly forMs: number };
  /** The backlog of a drain, how long may be spent on making it, and on draining it. */
  readonly drain: { readonly count: number; readonly fillMs: number; readonly forMs: number };
  /** Beside the contender's own, which is 100 for most. */
  readonly concurrencies: readonly number[];
  readonly flow: { readonly forMs: number; readonly warmMs: number };
  /** How long a contender carries all it can before half of that is measured. */
  readonly capacityMs: number;
  /** Tasks that are due at the same moment, and how many such moments there are. */
  readonly due: { readonly count: number; readonly times: number };
  readonly payloads: readonly { readonly kib: number; readonly count: number }[];
  readonly workers: readonly number[];
  readonly backlogs: readonly number[];
  readonly delayed: number;
  /** Who takes longer to fill one of these two takes no part in it. */
  readonly fillMsMax: number;
  readonly progress: { readonly tasks: number; readonly forMs: number };
  readonly awaiting: { readonly callers: number; readonly forMs: number };
  /** Tasks of the fan-out; workflows at once, by shape; and chains one after the other. */
  readonly workflows: {
    readonly parts: number;
    readonly chains: number;
    readonly diamonds: number;
    readonly steps: number;
    readonly alone: number;
  };
  /** How long a limit bites, and the tasks of the large customer. */
  readonly limits: { readonly forMs: number; readonly line: number };
}

/** The full run: about an hour on two cores. */
export const FULL: Sizes = {
  rounds: 5,
  sideRounds: 1,
  minutesMax: 70,
  warmUp: { enqueueMs: 1_200, workMs: 3_500 },
  enqueue: { count: 300_000, forMs: 2_000 },
  bulk: { count: 300_000, forMs: 2_000 },
  drain: { count: 100_000, fillMs: 1_200, forMs: 2_500 },
  concurrencies: [1, 10, 1_000],
  flow: { forMs: 3_000, warmMs: 500 },
  capacityMs: 1_500,
  due: { count: 1_000, times: 5 },
  payloads: [
    { kib: 10, count: 10_000 },
    { kib: 100, count: 2_000 },
  ],
  workers: [2, 4, 8],
  backlogs: [10_000, 100_000, 1_000_000],
  delayed: 1_000_000,
  fillMsMax: 45_000,
  progress: { tasks: 1_000, forMs: 4_000 },
  awaiting: { callers: 500, forMs: 3_000 },
  workflows: { parts: 10_000, chains: 1_000, diamonds: 1_000, steps: 3_000, alone: 30 },
  limits: { forMs: 4_000, line: 1_000_000 },
};

/** The same with small counts and short times. */
export const QUICK: Sizes = {
  rounds: 2,
  sideRounds: 2,
  minutesMax: 9.5,
  warmUp: { enqueueMs: 500, workMs: 1_500 },
  enqueue: { count: 100_000, forMs: 1_000 },
  bulk: { count: 100_000, forMs: 1_000 },
  drain: { count: 50_000, fillMs: 1_200, forMs: 1_500 },
  concurrencies: [],
  flow: { forMs: 2_000, warmMs: 500 },
  capacityMs: 1_000,
  due: { count: 1_000, times: 3 },
  payloads: [{ kib: 10, count: 1_000 }],
  workers: [2],
  backlogs: [10_000],
  delayed: 20_000,
  fillMsMax: 20_000,
  progress: { tasks: 100, forMs: 2_000 },
  awaiting: { callers: 500, forMs: 2_000 },
  workflows: { parts: 10_000, chains: 200, diamonds: 200, steps: 600, alone: 10 },
  limits: { forMs: 3_000, line: 100_000 },
};

/** The scenarios of a quick run that names none. */
export const QUICK_SCENARIOS: readonly string[] = ["singles", "bulk", "drain", "light", "steady"];
