import { all, beat, definePlan, flow, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const LONG_LEASE = [beat("beat"), worker("worker", { leaseTtl: "30s", from: 1_000 })];
const WORK = all({ kind: "function", moves: ["work"] });

/** Every rescue begins with this read. */
const lateRescue = (at: number) =>
  ["beat", "worker"].map(
    (actor) => ({ at, kind: "slow", actor, on: "read hand/", ms: 1_500 }) as const,
  );

/** The second step is recorded in the lost time, and the third one ends when the store is back. */
const HOLE_IN_THE_JOURNAL = definePlan({
  cast: LONG_LEASE,
  steps: [{ at: 2_000, act: flow(1, [WORK, WORK, WORK, WORK]) }],
  restores: [{ at: 2_450, lostMs: 435, awayMs: 10 }],
  incidents: lateRescue(2_880),
});

/** Bugs by which a restore is worse than a crash. */
export const RESTORE_MUTATIONS: readonly Mutation[] = [
  {
    name: "a handler that outlives its history",
    bug: "A workflow goes on over a step that the store has lost, and succeeds half done.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/store/epoch-store.ts",
        find: "if (!underWay) return this.below.commit(parts);",
        replace: "if (!underWay || parts.length > 0) return this.below.commit(parts);",
      },
    ],
    caughtBy: ["E1"],
    when: "A quick failover loses a step of a running workflow.",
    plan: HOLE_IN_THE_JOURNAL,
  },
  {
    name: "resent into another history",
    bug: "A commit that was decided before a failover is repeated after it.",
    source: "considered during development",
    edits: [
      {
        file: "src/store/resolving-store.ts",
        find: "    epochs?.refuseVoided(given);\n",
        replace: "",
      },
    ],
    caughtBy: ["E1"],
    when: "A workflow records a step while the store fails over and loses the one before.",
    plan: HOLE_IN_THE_JOURNAL,
  },
  {
    name: "beside its old handler",
    bug: "After a restore, one worker runs one task twice at once.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/take/old-handlers.ts",
        find: "return this.#handlers.size > 0 && this.#handlers.has(id);",
        replace: 'return id === "";',
      },
    ],
    caughtBy: ["E2"],
    when: "A restore loses the take of a task whose handler ignores its signal.",
    plan: definePlan({
      cast: LONG_LEASE,
      steps: [{ at: 500, act: order(1, { moves: ["ignore the signal"] }) }],
      restores: [{ at: 900, lostMs: 600, awayMs: 20 }],
    }),
  },
  {
    name: "a survivor drops the list",
    bug: "A task whose end was lost stays running, because the last outcome of its batch deletes the list.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/survivors.ts",
        find: 'op === "put" || !key.startsWith(PREFIX.hand)',
        replace: 'op === "put" || key !== ""',
      },
    ],
    caughtBy: ["I2", "E1"],
    when: "Two tasks with `atMostOnce` are taken together, and a restore loses the end of one.",
    plan: definePlan({
      cast: LONG_LEASE,
      steps: [
        { at: 500, act: order(1, { moves: ["work"], atMostOnce: true }) },
        { at: 500, act: order(2, { moves: ["dawdle"], atMostOnce: true }) },
      ],
      restores: [{ at: 1_200, lostMs: 2_780, awayMs: 10 }],
      incidents: lateRescue(3_980),
    }),
  },
  {
    name: "blamed for a restore",
    bug: "A restore counts against the running tasks, as if they had killed their worker.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/moves/rescue-worker.ts",
        find: "wasStopping: wasRestored || ",
        replace: "wasStopping: ",
      },
    ],
    caughtBy: ["E3"],
    when: "A restore loses an enqueue while a task runs.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["hang"] }) },
        { at: 1_100, act: order(2) },
      ],
      restores: [{ at: 1_000, lostMs: 600, awayMs: 20 }],
    }),
  },
  {
    name: "a new key for old work",
    bug: "A child that is started again after a restore has another idempotency key.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/task/steps/idempotency-key.ts",
        find: "  if (spec.seed !== undefined) return [spec.seed];\n",
        replace: "",
      },
    ],
    caughtBy: ["E6"],
    when: "A restore loses the start of a workflow's child.",
    plan: definePlan({
      cast: LONG_LEASE,
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["work"] })]) }],
      restores: [{ at: 900, lostMs: 600, awayMs: 20 }],
    }),
  },
];
