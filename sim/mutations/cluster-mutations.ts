import type { Arrival } from "../cluster/plan.ts";
import type { Mutation } from "./mutations.ts";

/** Fills the first worker before the second joins. */
const LONG: Arrival = { at: 200, ms: 60_000 };

function series(count: number, from: number, gapMs: number, work: Omit<Arrival, "at">): Arrival[] {
  return Array.from({ length: count }, (_, index) => ({ ...work, at: from + index * gapMs }));
}

/** Bugs that show in the worlds of `sim/cluster`, most of them only with several workers. */
export const CLUSTER_MUTATIONS: readonly Mutation[] = [
  {
    name: "full, and silent about it",
    bug: "A task waits for its owner, which is full, beside the free slot of another worker.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/take/arbiter/own-busy-flag.ts",
        find: "if (this.#hasEnded || session",
        replace: "if (!this.#hasEnded || session",
      },
    ],
    caughtBy: ["M1"],
    when: "No fault: one of two workers runs a long task, and short ones arrive.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 1 }, { concurrency: 5, joinsAt: 500 }],
      arrivals: [LONG, ...series(20, 1_000, 100, { ms: 10 })],
      endsAt: 4_000,
    },
  },
  {
    name: "a frozen owner keeps its tasks",
    bug: "No worker looks at the shards of one that seems to have a free slot.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "const SEARCH_MS = 1_600;",
        replace: "const SEARCH_MS = 60_000;",
      },
    ],
    caughtBy: ["M1"],
    when: "One of two idle workers freezes, and tasks arrive.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 3 }, { concurrency: 3 }],
      outages: [{ at: 1_000, worker: "w1", frozenMs: 6_000 }],
      arrivals: series(20, 1_500, 20, { ms: 10 }),
      endsAt: 5_000,
    },
  },
  {
    name: "own tasks before urgent ones",
    bug: "A worker with a backlog takes no task of another, whatever its priority.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "firstOwn === undefined || order < olderByHeadStart(firstOwn)",
        replace: "firstOwn === undefined",
      },
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "else this.#hints.push(...hints);",
        replace: "",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: one worker is full, the other has a backlog, and urgent tasks arrive.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 1 }, { concurrency: 1, joinsAt: 500 }],
      arrivals: [
        LONG,
        ...series(60, 1_000, 0, { ms: 500 }),
        ...series(20, 5_000, 0, { ms: 10, priority: 9 }),
      ],
      endsAt: 9_000,
    },
  },
  {
    name: "own tasks before old ones",
    bug: "A worker takes its own tasks first, however long those of a full worker have waited.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/take/arbiter/own-first.ts",
        find: "const HEAD_START_MS = 2_000;",
        replace: "const HEAD_START_MS = 3_600_000;",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: one worker is full, and the other always has tasks of its own.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 1 }, { concurrency: 1, joinsAt: 500 }],
      arrivals: [
        LONG,
        ...series(20, 1_000, 0, { ms: 200 }),
        ...series(130, 1_000, 70, { ms: 200 }),
      ],
      endsAt: 16_000,
    },
  },
  {
    name: "a key's tasks shared out by id",
    bug: "The tasks of a key run one at a time, but out of order.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/arbiter/subqueue-choice.ts",
        find: "permits.available(limits) < entries.length",
        replace: "permits.available(limits) < 1",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: three workers serve two keys that each have a backlog.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 2 }, { concurrency: 3 }, { concurrency: 5 }],
      arrivals: Array.from({ length: 24 }, (_, index) => ({
        at: 500 + index,
        ms: 50,
        type: index % 2 === 0 ? "runningOne" : "unfinishedOne",
      })),
      endsAt: 3_000,
    },
  },
  {
    name: "only the overdue tasks given back",
    bug: "A worker with one slot gives back some tasks that it took ahead, and starts later ones.",
    source: "etask 0.10.0",
    edits: [
      {
        file: "src/worker/take/slots.ts",
        find: "if (this.#capacity > 1)",
        replace: "if (this.#capacity > 0)",
      },
    ],
    caughtBy: ["M6"],
    when: "No fault: one worker with one slot finds a backlog in which every 7th task is slow.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 1, joinsAt: 600 }],
      arrivals: Array.from({ length: 150 }, (_, index) => ({
        at: 200 + index,
        ms: index % 7 === 6 ? 150 : 0.05,
      })),
      endsAt: 8_000,
    },
  },
];
