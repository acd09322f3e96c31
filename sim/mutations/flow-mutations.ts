import {
  all,
  beat,
  definePlan,
  first,
  flow,
  order,
  together,
  worker,
} from "../world/define-plan.ts";
import type { Part } from "../world/flows.ts";
import type { Mutation } from "./mutations.ts";
import { NO_AUDIT } from "./no-audit.ts";

const DAWDLES: Part = { kind: "task", moves: ["dawdle"] };

/** Bugs in how a task with steps goes to sleep and is woken. */
export const FLOW_MUTATIONS: readonly Mutation[] = [
  {
    name: "nobody tells the parent",
    bug: "A step ends, and its workflow is not woken.",
    source: "Celery #4207, #3363 (the header of a chord has ended, and its body never runs)",
    edits: [
      {
        file: "src/broker/moves/parent-update.ts",
        find: "writes: wakes ? wakeWrites(state, state.asleep, to.at) : [] };",
        replace: "writes: [] };",
      },
    ],
    caughtBy: ["W4"],
    when: "No fault: a workflow waits for a task.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["work"] })]) }],
    }),
  },
  {
    name: "asleep on what has ended",
    bug: "A step ends while its workflow goes to sleep to wait for it, and the workflow sleeps forever.",
    source: "Trigger.dev #1171 (the child ends while its parent is frozen)",
    edits: [
      {
        file: "src/worker/steps/engine/waits.ts",
        find: "revision === undefined ? [] : [keyUnchanged(",
        replace: "revision !== -1 ? [] : [keyUnchanged(",
      },
    ],
    caughtBy: ["W4"],
    when: "A workflow reads the state of its running second task, and the answer takes longer than the task.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            all({ kind: "task", moves: ["work"] }, { kind: "task", moves: ["report"] }),
          ]),
        },
      ],
      incidents: [{ at: 0, kind: "slow", on: "answer: read task/t1/0.1#state", ms: 1_500 }],
    }),
  },
  {
    name: "sleep without the bell",
    bug: "A signal that arrives just before a workflow waits for it is missed.",
    source: "Inngest #1433; Azure Durable Functions #67 (a message before the wait is lost)",
    edits: [
      {
        file: "src/worker/steps/engine/sleep.ts",
        find: "    guards.push(keyUnchanged(key, notifiedAt));\n",
        replace: "",
      },
    ],
    caughtBy: ["W4"],
    when: "A signal is sent after a workflow has checked for it, and before the workflow sleeps.",
    plan: definePlan({
      steps: [
        { at: 500, act: flow(1, [all({ kind: "signal", ms: 30_000 })]) },
        { at: 1_000, act: { kind: "signal", id: "t1" } },
      ],
      incidents: [{ at: 0, kind: "slow", on: "answer: read bell/t1", ms: 1_000 }],
    }),
  },
  {
    name: "woken by an old look",
    bug: "The end of a step wakes a workflow that is already running, which then runs twice at once.",
    source: "Hatchet #4969 (what was meant for an older attempt meets the one that runs)",
    edits: [
      {
        file: "src/broker/moves/parent-update.ts",
        find: '  const guards = [keyUnchanged(taskKey(parent.id, "state"), revision)];',
        replace: "  const guards = revision === -1 ? [keyUnchanged(parent.id, revision)] : [];",
      },
    ],
    caughtBy: ["W5", "I3"],
    when: "The first of two tasks wakes their workflow; the second ends while the workflow runs.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            first({ kind: "task", moves: ["succeed"] }, { kind: "task", moves: ["report"] }),
            all({ kind: "function", moves: ["dawdle"] }),
          ]),
        },
      ],
    }),
  },
  {
    name: "a failure rings at a sleeper",
    bug: "A task fails just after its workflow went to sleep, treats it as running, and does not wake it.",
    source: "BullMQ #3122, #3362 (a child fails, and its parent waits for ever)",
    edits: [
      {
        file: "src/broker/moves/parent-update.ts",
        find: '  const guards = [keyUnchanged(taskKey(parent.id, "state"), revision)];',
        replace:
          '  const guards = state?.asleep ? [keyUnchanged(taskKey(parent.id, "state"), revision)] : [];',
      },
    ],
    caughtBy: ["W4"],
    when: "The failure of a task is on its way to the store while its workflow goes to sleep.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker"), worker("other", { queues: ["b"] })],
      steps: [
        {
          at: 500,
          act: flow(1, [
            all(
              { kind: "function", moves: ["work"] },
              { kind: "task", moves: ["fail for good"], queue: "b" },
            ),
          ]),
        },
      ],
      incidents: [{ at: 0, kind: "slow", on: "+bell/t1", ms: 1_000 }],
    }),
  },
  {
    name: "a signal rings at a sleeper",
    bug: "A signal is sent just after its workflow went to sleep, and does not wake it.",
    source:
      "Azure Durable Functions #67; DurableTask #387 (events around a change of state are lost)",
    edits: [
      {
        file: "src/broker/moves/signal.ts",
        find: "[...taskAsRead(task), keyUnchanged(sentRecordKey,",
        replace: "[...taskAsRead(task).slice(0, 1), keyUnchanged(sentRecordKey,",
      },
    ],
    caughtBy: ["W4"],
    when: "A signal is on its way to the store while its workflow goes to sleep.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            all({ kind: "function", moves: ["work"] }, { kind: "signal", ms: 30_000 }),
          ]),
        },
        { at: 700, act: { kind: "signal", id: "t1" } },
      ],
      incidents: [{ at: 0, kind: "slow", on: "+mail/t1#", ms: 1_000 }],
    }),
  },
  {
    name: "a lost step tells nobody",
    bug: "A step fails because its workers were lost, and its workflow is not woken.",
    source: "BullMQ #2464 (a child that stalls to death does not end its parent)",
    edits: [
      {
        file: "src/broker/moves/rescue.ts",
        find: "also: writes, parent, seeds }",
        replace:
          'also: writes, parent: parent && to === "failed" ? { ...parent, state: undefined } : parent, seeds }',
      },
    ],
    caughtBy: ["W4"],
    when: "The worker of a step is killed three times.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["hang", "hang", "hang"] })]) }],
      incidents: [2_000, 8_000, 14_000].map((at) => ({
        at,
        kind: "kill",
        actor: "worker",
        ms: 100,
      })),
      busyMs: 20_000,
    }),
  },
  {
    name: "a cancelled step tells nobody",
    bug: "A step is cancelled before it runs, and its workflow is not woken.",
    source: "Celery #10527, #1401 (no body after a task of the header was revoked)",
    edits: [
      {
        file: "src/broker/moves/cancel.ts",
        find: "  return move(task, final, { parent });",
        replace:
          "  return move(task, final, { parent: parent && { ...parent, state: undefined } });",
      },
    ],
    caughtBy: ["W4"],
    when: "A waiting step is cancelled.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "flow", stages: [all({ kind: "sleep", ms: 20_000 })] })]),
        },
        { at: 2_000, act: { kind: "cancel", id: "t1/0.0", graceMs: 0 } },
      ],
    }),
  },
  {
    name: "the first failure unheard",
    bug: "One of several tasks fails immediately, but their workflow still waits for the others.",
    source: "found by this simulation; BullMQ #3362 (a child fails, and its parent waits)",
    edits: [
      {
        file: "src/worker/steps/engine/sleep.ts",
        find: "    if (notifiedAt > waits.seenAt)",
        replace: "    if (notifiedAt === -1)",
      },
    ],
    caughtBy: ["W4"],
    when: "A task fails while its workflow, which has started six at a time, is about to sleep.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            together(
              { kind: "task", moves: ["fail for good"] },
              ...Array.from({ length: 5 }, () => DAWDLES),
            ),
          ]),
        },
      ],
      incidents: [{ at: 0, kind: "slow", on: "read bell/t1", ms: 1_000 }],
    }),
  },
  {
    name: "a false alarm",
    bug: "The Beat reports a workflow as forgotten that has just been woken.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/broker/moves/lost-wake-ups.ts",
        find: "    if (stateNow?.modRevision === task.stateRevision) {",
        replace: "    if (stateNow) {",
      },
    ],
    caughtBy: ["W4"],
    when: "A step ends while the Beat checks whether its workflow, asleep for a minute, was forgotten.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker"), worker("other", { queues: ["b"], from: 44_800 })],
      steps: [{ at: 500, act: flow(1, [all({ kind: "task", moves: ["hang"], queue: "b" })]) }],
      incidents: [
        // After the first step of the scan for damage, which reads the same key.
        { at: 60_400, kind: "slow", actor: "beat", on: "read task/t1/0.0#state", ms: 1_000 },
      ],
      busyMs: 65_000,
    }),
  },
  {
    name: "on with the next one, come what may",
    bug: "A worker that ends a step takes the next one, although their queue was paused.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/moves/take-next.ts",
        find: "    guards: [...new Set([...end.guards, ...guards, notVoid])],",
        replace: "    guards: guards.length === 0 ? guards : end.guards,",
      },
    ],
    caughtBy: ["I4"],
    when: "A queue is paused while a step runs, and the worker does not know of it when the step ends.",
    plan: definePlan({
      steps: [
        { at: 500, act: flow(1, [all(DAWDLES)]) },
        { at: 2_000, act: { kind: "pause", queue: "a" } },
      ],
      incidents: [{ at: 1_900, kind: "watchLag", actor: "worker", on: "watch queue/", ms: 5_000 }],
    }),
  },
  {
    name: "a chain keeps its slot",
    bug: "A worker takes step after step, and never a task that waits in the shard of a full worker.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/next-taker.ts",
        find: " && helping.nothingWaits(step)",
        replace: "",
      },
      // Otherwise the worker finds those tasks between two steps, and follows their shards.
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "    if (!hadCapacity || this.#searchingSince !== undefined) return;",
        replace: "    return;",
      },
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "if (isWanted || needed.has(head.shard))",
        replace: "if (false)",
      },
    ],
    caughtBy: ["free slot", "order"],
    when: "No fault: one worker runs a long task, the other a long workflow, and tasks are enqueued.",
    plan: definePlan({
      cast: [
        worker("full", { concurrency: 1, queues: ["b"] }),
        worker("worker", { concurrency: 1, queues: ["a", "b"], from: 1_000 }),
      ],
      steps: [
        { at: 500, act: order(1, { moves: ["hang"], queue: "b" }) },
        { at: 1_500, act: flow(2, Array(40).fill(all({ kind: "task", moves: ["work"] }))) },
        ...Array.from({ length: 12 }, (_, n) => ({ at: 2_500, act: order(n + 3, { queue: "b" }) })),
      ],
    }),
  },
  {
    name: "taken, and not known",
    bug: "A step is taken with the end of another one, the answer is lost, and nobody runs it.",
    source: "considered during development",
    edits: [
      NO_AUDIT,
      {
        file: "src/worker/take/next-taker.ts",
        find: "    if (result.resent) this.#track",
        replace: "    if (result.resent && result.applied) this.#track",
      },
    ],
    caughtBy: ["I15", "W4"],
    when: "A workflow starts a step and goes to sleep; the answer is lost, and a signal wakes it.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "task", moves: ["work"] }, { kind: "signal", ms: 30_000 })]),
        },
        { at: 1_000, act: { kind: "signal", id: "t1" } },
      ],
      incidents: [{ at: 0, kind: "dropReply", on: "+task/t1/0.0#state", ms: 1_500 }],
    }),
  },
  {
    name: "faster than the first time",
    bug: "A workflow ships an order and refunds it: in the next call another branch wins a race.",
    source: "etask, while the simulated workflows awaited only steps",
    edits: [
      {
        file: "src/worker/steps/heuristics/late-branches.ts",
        find: "    let holdMs = 0;",
        replace: "    let holdMs = 0;\n    this.#expected.length = 0;",
      },
    ],
    caughtBy: ["W3"],
    when: "A handler waits a moment and runs a task that is faster than a function; then it sleeps.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [
            first(
              { kind: "task", moves: ["succeed"], lateMs: 200 },
              { kind: "function", moves: ["dawdle"] },
            ),
            all({ kind: "sleep", ms: 5_000 }),
          ]),
        },
      ],
    }),
  },
];
