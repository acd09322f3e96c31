import { at, enqueue } from "../sagas/define-sagas.ts";
import { strict } from "../sagas/program.ts";
import { beat, definePlan, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const METERED = enqueue(
  { stages: [strict({ kind: "function", tries: [] })] },
  { name: "saga.metered" },
);

/** Bugs of tasks with a budget. */
export const BUDGET_MUTATIONS: readonly Mutation[] = [
  {
    name: "paused during the charge",
    bug: "A task with a budget starts in a queue whose pause was confirmed.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/worker/take/take-commit.ts",
        find: "this.#pickedUnder.get(queue) ?? 0;",
        replace: "this.#deps.settings.of(queue).revision;",
      },
    ],
    caughtBy: ["I4"],
    when: "A queue is paused while a worker charges the cost of one of its tasks.",
    plan: definePlan({
      steps: [at(500, METERED), { at: 600, actor: "beat", act: { kind: "pause", queue: "a" } }],
      incidents: [{ at: 0, kind: "slow", on: "+permit/$/", ms: 300 }],
    }),
  },
  {
    name: "a lost lease as a crash",
    bug: "A worker that loses its lease during a charge reports that its loop of takes has failed.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/worker/take/take-commit.ts",
        find: "if (!session.lost.aborted)",
        replace: "if (error)",
      },
    ],
    caughtBy: ["I15"],
    when: "A charge loses against that of another worker, and is refused after the lease has ended.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker"), worker("other", { from: 700 })],
      steps: [at(500, METERED)],
      incidents: [
        { at: 0, kind: "slow", on: "+permit/$/", ms: 2_800 },
        { at: 600, kind: "mute", actor: "worker", ms: 6_000 },
      ],
    }),
  },
];
