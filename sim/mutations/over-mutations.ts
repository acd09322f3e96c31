import { all, beat, definePlan, first, flow, worker } from "../world/define-plan.ts";
import type { Part } from "../world/flows.ts";
import type { Edit, Mutation } from "./mutations.ts";
import { NO_AUDIT } from "./no-audit.ts";

/** More steps than a worker runs at once. */
const FIVE: readonly Part[] = Array.from({ length: 5 }, () => ({
  kind: "task",
  moves: ["dawdle"],
}));

/** The Beat, which cancels steps, starts late. */
const CAST = [worker("worker"), beat("beat", { from: 12_000 })];

const CANCEL = { at: 2_000, act: { kind: "cancel", id: "t1", graceMs: 0 } } as const;

/** A retry as in 0.4.0, which lets the remaining steps start again. R4 would report that. */
const OLDER_RETRY: readonly Edit[] = [
  {
    file: "src/broker/retry/begin-run.ts",
    find: "sequence, hasOpenSteps, byHook",
    replace: "sequence, hasOpenSteps: false, byHook",
  },
  {
    file: "sim/sagas/old-work-check.ts",
    find: "new Set(below)",
    replace: "new Set()",
  },
];

const RETRIED_AT_ONCE = definePlan({
  steps: [
    { at: 500, act: flow(1, [all({ kind: "task", moves: ["ignore the signal"] })]) },
    CANCEL,
    { at: 2_100, act: { kind: "retry", id: "t1" } },
  ],
});

/** Bugs in the handling of steps whose task has ended. */
export const OVER_MUTATIONS: readonly Mutation[] = [
  {
    name: "cancelled one by one",
    bug: "After the cancel of a workflow that sends 600 mails, hundreds more are sent.",
    source: "an earlier etask; Celery #4667 (the tasks of a chain continue)",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "  for (const stopKey of stopKeys) guards.push(keyAbsent(stopKey));",
        replace: "",
      },
    ],
    caughtBy: ["W12"],
    when: "A workflow with three waiting tasks is cancelled before a Beat runs.",
    plan: definePlan({
      cast: CAST,
      steps: [{ at: 500, act: flow(1, [all(...FIVE)]) }, CANCEL],
      busyMs: 15_000,
    }),
  },
  {
    name: "only the parent counts",
    bug: "A workflow is cancelled, but a nested workflow still starts its tasks.",
    source: "considered during development",
    edits: [
      {
        file: "src/task/steps/above.ts",
        find: "  const above = [root, ...tasksBetween(root, id)];",
        replace: "  const above = [id];",
      },
    ],
    caughtBy: ["W12"],
    when: "A workflow is cancelled that waits for a nested one with three waiting tasks.",
    plan: definePlan({
      cast: CAST,
      steps: [{ at: 500, act: flow(1, [all({ kind: "flow", stages: [all(...FIVE)] })]) }, CANCEL],
      busyMs: 15_000,
    }),
  },
  {
    name: "over for ever",
    bug: "A workflow is retried right after its cancel, and its new run never starts.",
    source: "considered during development",
    edits: [
      {
        file: "src/beat/leftover-states.ts",
        find: "  if (task && isDeferred(task.state)) return startDeferredRun(visit, task, steps, canWatch);",
        replace: "",
      },
    ],
    caughtBy: ["I15"],
    when: "A workflow whose task ignores its signal is cancelled and retried at once.",
    plan: RETRIED_AT_ONCE,
  },
  {
    name: "a wait without a watch",
    bug: "The Beat never learns that the old steps of a deferred run have ended.",
    source: "considered during development",
    edits: [
      {
        file: "src/beat/leftovers.ts",
        find: "    this.#awaited.set(key, next.awaitedKeys, ended.readRevision);",
        replace: "",
      },
    ],
    caughtBy: ["I15"],
    when: "A workflow whose task ignores its signal is cancelled and retried at once.",
    plan: RETRIED_AT_ONCE,
  },
  {
    name: "an end that passes",
    bug: "A take was refused because its workflow had ended; after a retry a late duplicate succeeds, and nobody runs the step.",
    source: "considered during development",
    edits: [
      NO_AUDIT,
      ...OLDER_RETRY,
      {
        file: "src/broker/moves/take.ts",
        find: "  if (record.parent || entry.permits) guards.push(...notVoided);",
        replace: "  if (entry.permits) guards.push(...notVoided);",
      },
    ],
    caughtBy: ["I15"],
    when: "A take arrives twice: while its workflow is cancelled, and after 0.4.0 has retried the workflow.",
    plan: definePlan({
      cast: [...CAST, worker("other", { queues: ["b"] })],
      steps: [
        { at: 500, act: flow(1, [all({ kind: "task", moves: ["work"], queue: "b" })]) },
        CANCEL,
        { at: 3_900, act: { kind: "retry", id: "t1" } },
      ],
      incidents: [
        { at: 0, kind: "late", on: "+task/t1/0.0#state", ms: 1_000 },
        { at: 3_000, kind: "slow", actor: "other", on: "read task/t1#", ms: 2_000 },
      ],
      busyMs: 15_000,
    }),
  },
  {
    name: "removed while a step goes on",
    bug: "A small workflow is removed after its retention, although one of its steps still runs.",
    source: "found by reading",
    edits: [
      {
        file: "src/broker/sweep-entries.ts",
        find: "if (!belongings?.isRemovable) return null;",
        replace: "if (!belongings) return null;",
      },
    ],
    caughtBy: ["I3"],
    when: "A workflow ends with the first of two steps, and the message that cancels the other one is lost.",
    plan: definePlan({
      cast: [worker("worker"), beat("beat", { from: 15_000 })],
      steps: [
        {
          at: 500,
          act: flow(
            1,
            [first({ kind: "function", moves: ["work"] }, { kind: "task", moves: ["hang"] })],
            { retention: 5_000 },
          ),
        },
      ],
      busyMs: 20_000,
    }),
  },
];
