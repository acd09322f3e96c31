import { beat, definePlan, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_AUDIT } from "./no-audit.ts";

/** Bugs in taking tasks, running them and giving them to somebody else. */
export const ATTEMPT_MUTATIONS: readonly Mutation[] = [
  {
    name: "unfenced finish",
    bug: "An attempt that has lost its task ends the attempt that runs now.",
    source: "pg-boss #555; BullMQ #489, #596, #1497 (lock lost while the event loop stands)",
    edits: [
      {
        file: "src/broker/moves/finish.ts",
        find: "{ guards: [fenceGuard], writes,",
        replace: "{ guards: [], writes,",
      },
    ],
    caughtBy: ["I2", "I3", "I5"],
    when: "A worker dies, and its outcome arrives while another one runs the task.",
  },
  {
    name: "the handler's copy goes back",
    bug: "If a handler modifies its input, the next attempt gets the modified one.",
    source: "found by comparison with pg-boss and BullMQ, whose attempts read their data again",
    edits: [
      {
        file: "src/broker/consumer.ts",
        find: "      input: copyJson(spec.input),",
        replace: "      input: spec.input,",
      },
    ],
    caughtBy: ["I6"],
    when: "A task is taken by hand, its input is modified, and it is returned.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { from: 3_000 })],
      steps: [
        { at: 500, act: order(1) },
        { at: 1_000, act: { kind: "take", id: "t1", end: "release" } },
      ],
    }),
  },
  {
    name: "rescue by belief",
    bug: "A live worker is presumed dead, and its tasks run twice.",
    source: "Celery #5935, #3270 (redis visibility timeout); Bull #412",
    edits: [
      {
        file: "src/broker/moves/rescue-worker.ts",
        find: "const guard = keyAbsent(workerKey(worker));",
        replace: 'const guard = keyAbsent(workerKey("nobody"));',
      },
      {
        file: "src/broker/moves/rescue-worker.ts",
        find: `  const [result] = await store.commit([{ guards: [keyAbsent(key)], writes: [del(key)] }]);
  return result?.applied ? result.revision : undefined;`,
        replace: "  return key ? 1 : undefined;",
      },
      {
        file: "src/beat/rescue-audit.ts",
        find: "      if (await store.get(workerKey(worker))) continue;\n",
        replace: "",
      },
    ],
    caughtBy: ["I4", "I2"],
    when: "No fault: a task runs while the Beat looks for lost tasks.",
    plan: definePlan({
      steps: [{ at: 3_000, act: order(1, { moves: ["hang"] }) }],
    }),
  },
  {
    name: "take without a session",
    bug: "A worker without a lease keeps taking tasks, which nobody rescues.",
    source: "etcd lock analysis by Jepsen (2020): a lease alone protects nothing",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "  const guards = [taker.alive, keyUnchanged(key, modRevision),",
        replace: "  const guards = [keyUnchanged(key, modRevision),",
      },
    ],
    caughtBy: ["I4", "I2"],
    when: "A worker dies, and a take that it has sent arrives after its lease has expired.",
  },
  {
    name: "popped before it is written",
    bug: "A task is removed from its queue in one commit and recorded as running in the next one.",
    source: "Sidekiq #1831 (BRPOP); Resque",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "  const writes = [del(key), put(stateKey, bytes)];",
        replace: "  const writes = [del(key)];",
      },
      {
        file: "src/broker/moves/take.ts",
        find: "if (!record.parent) return { guards, writes, otherwise, witness: stateKey };",
        replace: "if (!record.parent) return { guards, writes, otherwise };",
      },
    ],
    caughtBy: ["I2"],
    when: "No fault: a task is taken.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1) }],
    }),
  },
  {
    name: "nobody knows who has it",
    bug: "A worker's tasks are not recorded, so they are not rescued when it dies.",
    source: "Sidekiq #1831, #3845 (reliable fetch is sold separately)",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "queues: Object.fromEntries(idsByQueue)",
        replace: "queues: {}",
      },
    ],
    caughtBy: ["I2"],
    when: "No fault: a task is taken.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1) }],
    }),
  },
  {
    name: "list dropped too early",
    bug: "The list of a worker's tasks is deleted with the first outcome, not the last.",
    source: "Oban #862, graphile-worker #204 (tasks of a crashed worker stay stuck)",
    edits: [
      {
        file: "src/worker/take/taken-batches.ts",
        find: "    if (open?.unfinished.size !== 1) return NOTHING;",
        replace: "    if (!open) return NOTHING;",
      },
    ],
    caughtBy: ["I2"],
    when: "No fault: one of two tasks that were taken together ends first.",
    plan: definePlan({
      cast: [worker("worker", { from: 1_000 })],
      steps: [
        { at: 500, act: order(1) },
        { at: 500, act: order(2, { moves: ["dawdle"] }) },
      ],
    }),
  },
  {
    name: "report after the end",
    bug: "Progress of an old attempt appears on a task that has ended or runs elsewhere.",
    source: "pg-boss #555 (what an expired job says overwrites what is so by then)",
    edits: [
      {
        file: "src/task/attempts/progress.ts",
        find: `  return {
    guards: [attemptHolds(attempt)],
    writes: [progressWrite(attempt.id, progress)],`,
        replace: `  return {
    guards: [],
    writes: [progressWrite(attempt.id, progress)],`,
      },
    ],
    caughtBy: ["I5", "I14"],
    when: "A report of progress arrives after its task has ended.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { moves: ["report"] }) }],
      incidents: [{ at: 0, kind: "late", on: "+task/t1#progress", ms: 2_000 }],
    }),
  },
  {
    name: "cancel forgotten by a retry",
    bug: "A task that was cancelled while it ran is retried.",
    source: "Celery #4300, #1246 (revokes live in a worker's memory)",
    edits: [
      {
        file: "src/broker/moves/wait-again.ts",
        find: "attemptHolds(attempt), keyAbsent(cancelKey), ...guards",
        replace: "attemptHolds(attempt), ...guards",
      },
    ],
    caughtBy: ["I3"],
    when: "An attempt fails before its worker learns that the task is cancelled.",
  },
  {
    name: "pause is a hint",
    bug: "Tasks are taken from a queue after its pause was confirmed.",
    source: "queues that tell their workers of a pause by a message",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: ", sameSettings];",
        replace: "];",
      },
    ],
    caughtBy: ["I4"],
    when: "A task is enqueued before the worker learns that its queue is paused.",
    plan: definePlan({
      steps: [
        { at: 500, act: { kind: "pause", queue: "a" } },
        { at: 1_000, act: order(1) },
      ],
      incidents: [{ at: 400, kind: "watchLag", actor: "worker", on: "watch queue/", ms: 5_000 }],
    }),
  },
  {
    name: "settings that come back",
    bug: "A take that was refused during a pause is applied after it by a late duplicate, and nobody runs the task.",
    source: "found by this simulation",
    edits: [
      NO_AUDIT,
      {
        file: "src/broker/queues/queue-settings.ts",
        find: "    writes: [put(key, encodeRecord(next))],\n    witness: key,",
        replace:
          '    writes: [next.paused ? put(key, encodeRecord(next)) : { op: "delete", key }],\n' +
          "    witness: next.paused ? key : undefined,",
      },
    ],
    caughtBy: ["I15"],
    when: "A queue is paused and resumed while a take from it is under way.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1) },
        { at: 1_000, act: { kind: "pause", queue: "a" } },
        { at: 4_000, act: { kind: "resume", queue: "a" } },
      ],
      incidents: [
        { at: 0, kind: "late", on: "-ready/", ms: 1_000 },
        { at: 3_900, kind: "watchLag", actor: "worker", on: "watch queue/", ms: 3_000 },
      ],
    }),
  },
  {
    name: "priorities turned round",
    bug: "The least urgent task goes first.",
    source: "Celery #4028 (priority means opposite things); etcd sorts after it limits",
    edits: [
      {
        file: "src/worker/take/ready-window.ts",
        find: "    return this.#entries[0];",
        replace: "    return this.#entries.at(-1);",
      },
      {
        file: "src/worker/take/ready-window.ts",
        find: "index === 0 ? this.#entries.shift()",
        replace: "index === 0 ? this.#entries.pop()",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: more tasks wait than the worker can run.",
    plan: definePlan({
      cast: [worker("worker", { concurrency: 1, from: 2_000 })],
      steps: Array.from({ length: 24 }, (_, index) => ({
        at: 500,
        act: order(index + 1, { moves: ["work"] }),
      })),
    }),
  },
  {
    name: "ended without its spec",
    bug: "A large task that is cancelled before it starts keeps its unique key for a week.",
    source: "found by this simulation; unicef/hope #6382 (locks outlive their tasks)",
    edits: [
      {
        file: "src/worker/run/outcome-recorder.ts",
        find: "    if (!run.spec) await readSpec(run, this.#deps).catch(() => {});\n",
        replace: "",
      },
    ],
    caughtBy: ["I12", "I14"],
    when: "The worker gets no answer when it reads a large task, which is cancelled meanwhile.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { large: true, unique: "k" }) },
        { at: 1_000, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
      incidents: [{ at: 0, kind: "dropReply", on: "read task/t1#spec" }],
    }),
  },
];
