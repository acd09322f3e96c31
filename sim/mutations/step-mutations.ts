import { all, beat, definePlan, first, flow, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

/** Bugs in how steps start, are remembered and are removed. */
export const STEP_MUTATIONS: readonly Mutation[] = [
  {
    name: "steps swept by themselves",
    bug: "The result of a step is removed before its workflow has read it.",
    source: "Celery #5237, BullMQ #1752 (results expire before the join sees them)",
    edits: [
      {
        file: "src/task/records/index-entries.ts",
        find: "  if (state.expireAt === undefined || task.parent) return entries;",
        replace: "  if (state.expireAt === undefined) return entries;",
      },
    ],
    caughtBy: ["I2", "W7"],
    when: "No fault: a step ends.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["work"] })]) }],
    }),
  },
  {
    name: "a fresh id in each attempt",
    bug: "Whenever a workflow resumes, it starts its tasks again.",
    source: "Hatchet #1752 (a retried parent spawns its children again)",
    edits: [
      {
        file: "src/worker/steps/kinds/task.ts",
        find: "childId(host.attempt.id, key);",
        replace: "childId(host.attempt.id, key + host.attempt.fence);",
      },
      {
        file: "src/worker/steps/kinds/task.ts",
        find: "    const { engine, stored, key } = step;",
        replace: "    const { engine, key } = step;\n    const stored = undefined;",
      },
    ],
    caughtBy: ["W1"],
    when: "No fault: a workflow waits for a task.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["work"] })]) }],
    }),
  },
  {
    name: "begun by who has lost the task",
    bug: "A superseded attempt starts a task, although its workflow was cancelled.",
    source: "Hatchet #4043 (a durable task that was reset goes on spawning)",
    edits: [
      {
        file: "src/worker/steps/step-commits.ts",
        find: "const guards = [attemptHolds(attempt), ...part.guards];",
        replace: "const guards = part.guards;",
      },
    ],
    caughtBy: ["W1", "W6"],
    when: "A worker dies, its workflow is cancelled, and then its request to start a task arrives.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            all(
              { kind: "function", moves: ["dawdle"] },
              { kind: "task", moves: ["work"] },
              { kind: "task", moves: ["work"] },
            ),
          ]),
        },
        { at: 1_000, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
      incidents: [
        { at: 0, kind: "late", on: "+task/t1/0.1#spec", ms: 8_000 },
        { at: 700, kind: "kill", actor: "worker", ms: 20_000 },
      ],
    }),
  },
  {
    name: "handed over without catching up",
    bug: "A race of steps has another winner when the workflow resumes.",
    source: "Vercel Workflow #3179; Inngest JS #1295 (races are decided otherwise in a replay)",
    edits: [
      {
        file: "src/worker/steps/engine/next-action.ts",
        find: "  if (read) return read;",
        replace: "  if (read && !first) return read;",
      },
    ],
    caughtBy: ["W3"],
    when: "A task is faster than a function, but its end is heard late; then the workflow sleeps.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker"), worker("other", { queues: ["b"] })],
      steps: [
        {
          at: 500,
          act: flow(1, [
            first(
              { kind: "function", moves: ["work"] },
              { kind: "task", moves: ["succeed"], queue: "b" },
            ),
            all({ kind: "sleep", ms: 5_000 }),
          ]),
        },
      ],
      incidents: [{ at: 0, kind: "watchLag", actor: "worker", on: "watch task/t1", ms: 5_000 }],
    }),
  },
  {
    name: "a failure comes back empty",
    bug: "When a workflow resumes, a failed step returns {} instead of throwing.",
    source: "Hatchet #4589 (a remembered failure is an empty result)",
    edits: [
      {
        file: "src/worker/steps/kinds/function.ts",
        find: "step.end(stored);",
        replace: "step.end({ ...stored, record: { result: {}, ...stored.record, error: null } });",
      },
    ],
    caughtBy: ["W3"],
    when: "A function fails for good; then the workflow sleeps.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            all({ kind: "function", moves: ["fail"] }),
            all({ kind: "sleep", ms: 500 }),
          ]),
        },
      ],
    }),
  },
  {
    name: "remembered once more",
    bug: "A late duplicate of a step's record moves it behind others, which changes the winner of a race.",
    source: "Vercel Workflow #3070 (several writers of one log)",
    edits: [
      {
        file: "src/worker/steps/engine/record-queue.ts",
        find: "this.#host.commits.commit({ guards, writes,",
        replace: "this.#host.commits.commit({ guards: [], writes,",
      },
    ],
    caughtBy: ["W2"],
    when: "The record of a function arrives a second time while the next one runs.",
  },
  {
    name: "only the root is cancelled",
    bug: "A workflow is cancelled, but not its steps.",
    source: "Celery #4667, #2675 (a chain cannot be cancelled as a whole)",
    edits: [
      {
        file: "src/broker/moves/move.ts",
        find: "  if (ends && hasSteps(to) &&",
        replace: '  if (id === "" && hasSteps(to) &&',
      },
    ],
    caughtBy: ["W6"],
    when: "A workflow that waits for another one is cancelled.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "flow", stages: [all({ kind: "signal", ms: 300_000 })] })]),
        },
        { at: 2_000, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
    }),
  },
  {
    name: "an orphan overlooked",
    bug: "A workflow has ended, a stale read shows no steps of it, and these continue forever.",
    source: "found by this simulation; etcd 3.4 stale reads",
    edits: [NO_FRESH_READS],
    caughtBy: ["W6"],
    when: "The Beat looks for the steps of a workflow, and reads the store's state before they started.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            first(
              { kind: "function", moves: ["work"] },
              { kind: "task", moves: ["work"], queue: "b" },
            ),
          ]),
        },
      ],
      incidents: [{ at: 0, kind: "stale", actor: "beat", on: "read task/t1/" }],
    }),
  },
  {
    name: "mail of a namesake",
    bug: "A task gets a signal that was sent to an earlier task with the same id.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/worker/steps/kinds/wait.ts",
        find: "    if (!spec || leftovers.length === 0) return page;",
        replace: "    if (leftovers) return page;",
      },
    ],
    caughtBy: ["W2"],
    when: "A task with an unread signal is removed, and another one gets its id.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { in: 20_000 }) },
        { at: 1_000, act: { kind: "signal", id: "t1" } },
        { at: 2_000, act: { kind: "remove", id: "t1" } },
        { at: 3_000, act: flow(2, [all({ kind: "signal", ms: 5_000 })], { id: "t1" }) },
      ],
    }),
  },
  {
    name: "retried while its steps go",
    bug: "A workflow is retried while it is being removed, and repeats steps that had succeeded.",
    source: "found by this simulation; BullMQ #3362 (removal of tasks that are still needed)",
    edits: [
      {
        file: "src/broker/retry/begin-run.ts",
        find: "await checkNotRemoved(store, task, discardsAllSteps)",
        replace: "EMPTY_PART",
      },
      {
        file: "src/task/changes/actions.ts",
        find: "if (isBeingRemoved(task)) throw new TaskNotFoundError(id);",
        replace: ";",
      },
    ],
    caughtBy: ["W7"],
    when: "A workflow is retried by hand when its steps are already removed, but not the workflow itself.",
    plan: definePlan({
      cast: [worker("worker", { concurrency: 20 }), beat("beat", { from: 15_000 })],
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "many", count: 40, moves: ["succeed"] })], {
            retention: 5_000,
          }),
        },
        { at: 15_500, act: { kind: "retry", id: "t1" } },
      ],
      incidents: [{ at: 0, kind: "slow", on: "-task/t1#state", ms: 1_000 }],
      busyMs: 20_000,
    }),
  },
  {
    name: "a journal overlooked",
    bug: "The records of a removed workflow stay forever, and the next task with its id uses them.",
    source: "found by this simulation; etcd 3.4 stale reads",
    edits: [NO_FRESH_READS],
    caughtBy: ["W7"],
    when: "A workflow is removed by a process that reads the store's state before it had steps.",
    plan: definePlan({
      cast: [worker("worker"), beat("beat", { from: 15_000 })],
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "function", moves: ["work"] })], { retention: 5_000 }),
        },
      ],
      incidents: [{ at: 0, kind: "stale", actor: "beat", on: "read step/t1" }],
      busyMs: 20_000,
    }),
  },
  {
    name: "removed from the top",
    bug: "An interrupted removal leaves the steps of steps behind, which are never found again.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/task/removal/remove-tree.ts",
        find: `    if (hasSteps(below.task.state)) parents.push({ id: below.task.id, keys });
    else yield keys;`,
        replace: `    if (hasSteps(below.task.state)) yield* storedSteps(source, below.task.id);
    yield keys;`,
      },
    ],
    caughtBy: ["W7"],
    when: "No fault: a workflow is removed that has a step with many steps.",
    plan: definePlan({
      cast: [worker("worker", { concurrency: 100 }), beat("beat", { from: 15_000 })],
      steps: [
        {
          at: 500,
          act: flow(
            1,
            [
              all({
                kind: "flow",
                stages: [all({ kind: "many", count: 240, moves: ["succeed"] })],
              }),
            ],
            { retention: 5_000 },
          ),
        },
      ],
      busyMs: 20_000,
    }),
  },
  {
    name: "purged among its steps",
    bug: "A purge removes a workflow that has started meanwhile, but not its steps.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/broker/queues/purge.ts",
        find: "isWorkflowOrStep(task.spec, task.state) ||",
        replace: "",
      },
    ],
    caughtBy: ["W7"],
    when: "A queue is purged while a delayed workflow in it becomes due.",
    plan: definePlan({
      steps: [
        { at: 500, act: flow(1, [all({ kind: "task", moves: ["dawdle"] })], { in: 1_000 }) },
        { at: 1_400, act: { kind: "purge", queue: "a" } },
      ],
      incidents: [{ at: 0, kind: "slow", actor: "user", on: "-due/", ms: 1_500 }],
    }),
  },
  {
    name: "the last of two",
    bug: "Two tasks end at once, each treats the other as unfinished, and the step after both never starts.",
    source: "Celery #4207 (chords whose body is never called)",
    edits: [
      {
        file: "src/broker/moves/next-steps.ts",
        find: "  const guards = othersOf(sleeper, id).map((other) =>",
        replace: "  const guards = othersOf({ ...sleeper, state: undefined }, id).map((other) =>",
      },
      // As if the two ran on different workers, which share no mutex.
      {
        file: "src/broker/moves/parents.ts",
        find: "othersOf(parent, id).length === 0 ? end()",
        replace: "othersOf(parent, id).length >= 0 ? end()",
      },
    ],
    caughtBy: ["W4"],
    when: "A third task waits for two, and the end of the first is still being written when the second ends.",
    plan: definePlan({
      steps: [
        { at: 500, act: flow(1, [all({ kind: "fork", moves: ["succeed", "work", "succeed"] })]) },
      ],
      incidents: [{ at: 700, kind: "slow", on: "+task/t1/0.0-2#state", ms: 200 }],
    }),
  },
];
