import { all, beat, definePlan, flow, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

/** Bugs in who is blamed for workers that vanish. */
export const BLAME_MUTATIONS: readonly Mutation[] = [
  {
    name: "blamed for deploys",
    bug: "A long task fails because three deploys killed its workers while they were stopping.",
    source: "found by deploys with a short grace",
    edits: [
      {
        file: "src/broker/moves/rescue-worker.ts",
        find: "listAt(stoppingKey(worker)) !== undefined,",
        replace: "false,",
      },
    ],
    caughtBy: ["I11"],
    when: "A worker is told to stop and killed a second later, three times.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { drain: "5s" })],
      steps: [{ at: 500, act: order(1, { moves: ["hang", "hang", "hang"] }) }],
      incidents: [2_000, 8_000, 14_000].flatMap((at) => [
        { at, kind: "restart", actor: "worker", ms: 100 },
        { at: at + 1_000, kind: "kill", actor: "worker", ms: 100 },
      ]),
      busyMs: 20_000,
    }),
  },
  {
    name: "blamed for a neighbour",
    bug: "A task that kills its worker makes the tasks beside it fail, too.",
    source: "found by a task that exits its process",
    edits: [
      {
        file: "src/broker/moves/suspects.ts",
        find: "const isOnlyCause = (taskCount === 1 &&",
        replace: "const isOnlyCause = (taskCount > 0 &&",
      },
    ],
    caughtBy: ["I11"],
    when: "A worker that runs two tasks is killed three times.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { concurrency: 40 })],
      steps: [1, 2].map((n) => ({ at: 500, act: order(n, { moves: ["hang", "hang", "hang"] }) })),
      incidents: [2_000, 8_000, 21_000].map((at) => ({
        at,
        kind: "kill",
        actor: "worker",
        ms: 100,
      })),
      busyMs: 25_000,
    }),
  },
  {
    name: "blamed although it gets on",
    bug: "A workflow fails because its workers were killed, although it made progress each time.",
    source: "found by a workflow on machines that are replaced every few minutes",
    edits: [
      {
        file: "src/broker/moves/task-rescue.ts",
        find: "= hasSteps(state) && lossesOf(state) > 0;",
        replace: "= hasSteps(state) && lossesOf(state) < 0;",
      },
    ],
    caughtBy: ["I11"],
    when: "The worker of a workflow is killed three times, each time after one more step.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker")],
      steps: [
        {
          at: 500,
          act: flow(
            1,
            Array.from({ length: 6 }, () => all({ kind: "function", moves: ["dawdle"] })),
          ),
        },
      ],
      incidents: [5_000, 12_000, 19_000].map((at) => ({
        at,
        kind: "kill",
        actor: "worker",
        ms: 100,
      })),
      busyMs: 30_000,
    }),
  },
];
