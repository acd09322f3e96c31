import { definePlan, order } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

/** Bugs in delays, schedules, and what may exist only once. */
export const TIME_MUTATIONS: readonly Mutation[] = [
  {
    name: "delayed task lost between two indexes",
    bug: "A delayed task is removed from its index before it is ready; if the process dies then, it is lost.",
    source: "Celery #3501 (tasks with an ETA are lost when a worker is killed)",
    edits: [
      {
        file: "src/broker/moves/promote.ts",
        find: "  return movePart(spec, scheduled, ready, { guards });",
        replace: `  const part = movePart(spec, scheduled, ready, { guards });
  return { ...part, writes: part.writes.filter(({ key }) => !key.startsWith("ready/")) };`,
      },
    ],
    caughtBy: ["I2"],
    when: "No fault: a delayed task becomes due.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { in: 1_000 }) }],
    }),
  },
  {
    name: "early by a read ahead",
    bug: "Delayed tasks start before their time.",
    source: "Celery #6438, Bull #2207 (an hour early or late around clock changes)",
    edits: [
      {
        file: "src/beat/backlog.ts",
        find: "    const { end } = this.#index.range(now);",
        replace: "    const { end } = this.#index.range(now + 1_000);",
      },
    ],
    caughtBy: ["time"],
    when: "No fault: a delayed task is due shortly after another one.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { in: 3_000 }) },
        { at: 500, act: order(2, { in: 3_500 }) },
      ],
    }),
  },
  {
    name: "stray entry dropped on an old read",
    bug: "A stale read shows a task as it was before it was scheduled, and its entry is deleted: it waits forever.",
    source: "found by this simulation; etcd 3.4 stale reads",
    edits: [
      NO_FRESH_READS,
      {
        file: "src/broker/moves/promote.ts",
        find: "  return { guards: unchangedGuards(due, read), writes: [del(due.key)] };",
        replace:
          "  return { guards: unchangedGuards(due, read).slice(0, 1), writes: [del(due.key)] };",
      },
    ],
    caughtBy: ["I2"],
    when: 'A task waits for its retry, and the Beat reads its old state "running".',
  },
  {
    name: "missing spec believed on an old read",
    bug: "A stale read lacks the spec of a large task, which then fails as damaged.",
    source: "found by this simulation; etcd 3.4 stale reads",
    edits: [NO_FRESH_READS],
    caughtBy: ["I6"],
    when: "The worker reads a large task from the store's state before the enqueue.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { large: true }) }],
      incidents: [{ at: 0, kind: "stale", on: "read task/t1#spec" }],
    }),
  },
  {
    name: "ids of ticks by the clock",
    bug: "Two schedulers at once create two tasks for one instant.",
    source: "Celery #2856 (two beats); River #342, oban-py #32 (three leaders)",
    edits: [
      {
        file: "src/schedule/run-part.ts",
        find: `    guards: [keyUnchanged(key, revision), ...enqueue.guards],
    writes: [put(key, encodeSchedule(next)), ...enqueue.writes],`,
        replace: `    guards: enqueue.guards.slice(1),
    writes: [put(key, encodeSchedule(next)), ...enqueue.writes],`,
      },
    ],
    caughtBy: ["once", "I2", "I3", "I10"],
    when: "The commit of a tick arrives a second time.",
    plan: definePlan({
      steps: [{ at: 500, act: { kind: "schedule", name: "s", everyMs: 1_000, n: 1 } }],
      incidents: [{ at: 0, kind: "late", actor: "beat", on: "+schedule/s", ms: 1_000 }],
    }),
  },
  {
    name: "schedule moves on alone",
    bug: "The schedule is advanced past an instant without creating its task.",
    source: "River #791, Celery #251 (gap after a failover)",
    edits: [
      {
        file: "src/schedule/run-part.ts",
        find: "    writes: [put(key, encodeSchedule(next)), ...enqueue.writes],",
        replace: "    writes: [put(key, encodeSchedule(next))],",
      },
      {
        file: "src/schedule/run-part.ts",
        find: "  return {\n    ...enqueue,\n",
        replace: "  return {\n",
      },
    ],
    caughtBy: ["I10"],
    when: "No fault: a schedule runs.",
    plan: definePlan({
      steps: [{ at: 500, act: { kind: "schedule", name: "s", everyMs: 1_000, n: 1 } }],
    }),
  },
  {
    name: "unique by looking first",
    bug: "Two callers at once both find the key free and create two tasks.",
    source: "Sidekiq Enterprise wiki, celery-once #10 (uniqueness is best effort)",
    edits: [
      {
        file: "src/broker/moves/claim-part.ts",
        find: "  const guards = [keyUnchanged(key, obsoleteRevision)];",
        replace:
          "  const guards = obsoleteRevision < 0 ? [keyUnchanged(key, obsoleteRevision)] : [];",
      },
    ],
    caughtBy: ["I12"],
    when: "No fault: a task is enqueued while another one with its key runs.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["dawdle"], unique: "k" }) },
        { at: 600, act: order(2, { unique: "k" }) },
      ],
    }),
  },
  {
    name: "lock outlives its task",
    bug: "The key of a unique task stays taken when the task has failed.",
    source: "celery-singleton #15; unicef/hope #6382 (locks survive for hours)",
    edits: [
      {
        file: "src/task/records/index-entries.ts",
        find: "return endedEntries(task, state, attempts);",
        replace: "return [...uniqueEntry(task), ...endedEntries(task, state, attempts)];",
      },
    ],
    caughtBy: ["I12"],
    when: "No fault: a task with a key fails.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { moves: ["fail for good"], unique: "k" }) }],
    }),
  },
];
