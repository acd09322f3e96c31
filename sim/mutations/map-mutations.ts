import { all, definePlan, flow } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

/** Bugs in steps that are many tasks. */
export const MAP_MUTATIONS: readonly Mutation[] = [
  {
    name: "over on an old read",
    bug: "A step with many tasks ends before these do, without results.",
    source: "found by this simulation; etcd 3.4 stale reads",
    edits: [NO_FRESH_READS],
    caughtBy: ["W2"],
    when: "A workflow has started three tasks, and reads the store's state before that.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "many", count: 3, moves: ["work"] })]) }],
      incidents: [
        // The worker sees the tasks late, so their creation is the last change before the read.
        { at: 500, kind: "watchLag", on: "/70/", ms: 200 },
        { at: 0, kind: "stale", on: "read task/t1/0.0." },
      ],
    }),
  },
  {
    name: "a query asked again",
    bug: "A workflow resumes, runs its query again, and skips rows or processes some twice.",
    source: "an earlier etask, before inputs were read only once",
    edits: [
      {
        file: "src/worker/steps/map/map.ts",
        find: "    this.#total = record?.total ??",
        replace: "    this.#total =",
      },
    ],
    caughtBy: ["W13"],
    when: "No fault: a workflow has a task for each row of a query, two at a time.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "many", count: 5, moves: ["work"] })]) }],
    }),
  },
  {
    name: "decided before it was written",
    bug: "A worker dies while it reads a query, and rows that were not stored yet get no task.",
    source: "considered when reading inputs only once",
    edits: [
      {
        file: "src/worker/steps/map/map-inputs.ts",
        find: "const COMMIT_BYTES_MAX = 600_000;",
        replace: "const COMMIT_BYTES_MAX = 100;",
      },
      {
        file: "src/worker/steps/map/map-inputs.ts",
        find: "await step.save(recordFields(), pages.map(pageWrite));",
        replace: "await step.save(recordFields(total), pages.map(pageWrite));",
      },
    ],
    caughtBy: ["W13"],
    when: "A worker is killed between two pages of the rows of a query.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "many", count: 5, moves: ["work"] })]) }],
      incidents: [
        { at: 0, kind: "slow", on: "+mail/t1#/0.0/00001", ms: 1_500 },
        { at: 1_000, kind: "kill", actor: "worker", ms: 2_000 },
      ],
    }),
  },
];
