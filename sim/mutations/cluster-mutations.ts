import type { Mutation } from "./mutations.ts";

/** Bugs that show only with several workers. */
export const CLUSTER_MUTATIONS: readonly Mutation[] = [
  {
    name: "a key's tasks shared out by id",
    bug: "The tasks of a key run one at a time, but out of order.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/turns/line-choice.ts",
        find: "permits.room(limits) < entries.length",
        replace: "permits.room(limits) < 1",
      },
    ],
    caughtBy: ["M4"],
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
];
