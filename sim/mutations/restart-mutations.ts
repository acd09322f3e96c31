import { at, CANCEL, enqueue, inputOf } from "../sagas/define-sagas.ts";
import { type Program, type SagaPart, strict } from "../sagas/program.ts";
import { beat, definePlan, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const BEGIN_RUN = "src/broker/retry/begin-run.ts";
const NEXT_RUN = "src/broker/retry/next-run.ts";

const MAP: SagaPart = { kind: "map", count: 4, moves: ["dawdle"] };
const FIRST: SagaPart = { kind: "function", tries: [] };
const PAYROLL: Program = { stages: [strict(FIRST), strict(MAP)] };
const FAILS: SagaPart = { kind: "function", tries: ["fail for good"] };
const FAILING: Program = { stages: [strict(FIRST), strict(FAILS)] };
const LARGE: Program = { stages: [strict({ kind: "crowd" }), strict(FAILS)] };

/** A workflow that needs 12 s to undo its step. */
const BOOKING: SagaPart = {
  kind: "saga",
  program: { stages: [strict({ ...FIRST, undo: ["linger"] }), strict({ kind: "sleep", ms: 9e3 })] },
};
const NESTED: Program = {
  stages: [strict({ kind: "saga", program: { stages: [strict(BOOKING)] } })],
};
const CANCELLED_AND_RETRIED = definePlan({
  steps: [
    at(500, enqueue(NESTED)),
    at(2_000, CANCEL),
    at(3_000, { kind: "retry" }, { kind: "why" }),
  ],
});

/** The Beat, which cancels steps, starts late. */
const LATE_BEAT = [worker("worker"), beat("beat", { from: 8_000 })];

/** Bugs of operations, and of the work that a new run leaves behind. */
export const RESTART_MUTATIONS: readonly Mutation[] = [
  {
    name: "refused too late",
    bug: "A retry is refused, but the task has already lost its progress.",
    source: "an earlier etask, whose refused retry had deleted the steps",
    edits: [
      {
        file: BEGIN_RUN,
        find: "  const uniqueSpec =",
        replace: `  await store.commit([{ guards: [], writes: [del(taskKey(id, "progress"))] }]);
  const uniqueSpec =`,
      },
    ],
    caughtBy: ["R1"],
    when: "A failed workflow is retried while another task has its unique key.",
    plan: definePlan({
      steps: [
        at(
          500,
          enqueue(
            { stages: [strict({ kind: "task", moves: [] }), strict(FAILS)] },
            { unique: "k" },
          ),
        ),
        {
          at: 2_000,
          act: { kind: "operate", id: "other", operations: [enqueue(PAYROLL, { unique: "k" })] },
        },
        at(2_500, { kind: "retry" }),
      ],
    }),
  },
  {
    name: "deleted first",
    bug: "A caller dies in a retry with another input, and leaves a failed task without its steps.",
    source: "an earlier etask",
    edits: [
      {
        file: BEGIN_RUN,
        find: "import { taskAsRead }",
        replace:
          'import { removeTree } from "../../task/removal/remove-tree.ts";\nimport { taskAsRead }',
      },
      {
        file: BEGIN_RUN,
        find: "  const removalCheck = isWorkflow",
        replace: `  if (discardsAllSteps) await removeTree(store, { id, guards: taskAsRead(task) });
  const removalCheck = isWorkflow`,
      },
    ],
    caughtBy: ["R2"],
    when: "The caller of such a retry dies after its first commit.",
    plan: definePlan({
      steps: [
        at(500, enqueue(FAILING)),
        at(2_000, { kind: "retry", input: inputOf(FAILING, 1), dies: true }),
      ],
    }),
  },
  {
    name: "a caller that polls",
    bug: "A retry hangs while an undo below the task runs, and fails if that takes long.",
    source: "an earlier etask",
    edits: [
      {
        file: BEGIN_RUN,
        find: "  const { hasOpenSteps,",
        replace: `  for (let n = 0; n < 20 && (await checkTasksBelow(store, clock, task)).hasOpenSteps; n += 1) await clock.sleep(100);
  const { hasOpenSteps,`,
      },
    ],
    caughtBy: ["R2"],
    when: "No fault: a cancelled workflow is retried while its grandchild undoes a step.",
    plan: CANCELLED_AND_RETRIED,
  },
  {
    name: "half removed for ever",
    bug: "A large workflow keeps half of its steps after the process that removed it has died.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/task/removal/remove-tree.ts",
        find: "[...hiding, treeStopWrite(id, task.state?.at ?? 0)]",
        replace: "hiding",
      },
    ],
    caughtBy: ["R3"],
    when: "The caller of `remove` dies after its first commit.",
    plan: definePlan({
      steps: [at(500, enqueue(LARGE)), at(5_000, { kind: "remove", dies: true })],
    }),
  },
  {
    name: "offered while it goes",
    bug: "A half removed workflow is listed among the failed tasks, and its retry says that it never existed.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/task/removal/remove-tree.ts",
        find: '  if (state.state === "failed") entries.push(failedEntry(task.spec, state));\n',
        replace: "",
      },
    ],
    caughtBy: ["R3"],
    when: "No fault: a large workflow that has failed is removed.",
    plan: definePlan({ steps: [at(500, enqueue(LARGE)), at(5_000, { kind: "remove" })] }),
  },
  {
    name: "old steps come back",
    bug: "A payroll is cancelled and retried from its first step, and most people are paid twice.",
    source: "an earlier etask",
    edits: [
      {
        file: NEXT_RUN,
        find: "[treeStopWrite(id, state.at)]",
        replace: "[del(treeStopKey(id))]",
      },
    ],
    caughtBy: ["R4"],
    when: "A workflow with waiting tasks is cancelled and retried at once, before a Beat runs.",
    plan: definePlan({
      cast: LATE_BEAT,
      steps: [at(500, enqueue(PAYROLL)), at(1_500, CANCEL, { kind: "retry", from: "0.0" })],
    }),
  },
  {
    name: "a loop that leaves its map",
    bug: "A workflow returns `again` beside a map, and all forgotten tasks run, and then the new ones.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/worker/run/start-over.ts",
        find: "sequence, hasOpenSteps };",
        replace: "sequence, hasOpenSteps: false };",
      },
      // The search for hooks would find the open tasks too.
      {
        file: "src/broker/retry/forgotten-hooks.ts",
        find: "if (!hasEnded) return",
        replace: "if (false) return",
      },
    ],
    caughtBy: ["R4", "R5"],
    when: "No fault: a sleep wins against a map, and the workflow starts over.",
    plan: definePlan({
      cast: [worker("worker", { concurrency: 5 }), beat("beat")],
      steps: [
        at(
          500,
          enqueue({
            stages: [{ waits: "first", parts: [MAP, { kind: "sleep", ms: 500 }] }],
            laps: 1,
          }),
        ),
      ],
    }),
  },
  {
    name: "only children are awaited",
    bug: "A retried workflow books again while a grandchild still cancels the first booking.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/broker/moves/stopping-steps.ts",
        find: "    if (!stepEnded(below) &&",
        replace: "    if (below.task.spec.parent?.id === id && !stepEnded(below) &&",
      },
    ],
    caughtBy: ["R5"],
    when: "No fault: a cancelled workflow is retried while its grandchild undoes a step.",
    plan: CANCELLED_AND_RETRIED,
  },
  {
    name: "waiting without a reason",
    bug: "A retried workflow does not start, and `why` does not say for which task it waits.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/why/why-scheduled.ts",
        find: "  if (isDeferred(task.state))",
        replace: "  if (isDeferred(undefined))",
      },
    ],
    caughtBy: ["R5"],
    when: "No fault: a cancelled workflow is retried while its grandchild undoes a step.",
    plan: CANCELLED_AND_RETRIED,
  },
];
