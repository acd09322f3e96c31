import { EPOCH_MS } from "../engine/life-clock.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { at, CANCEL, enqueue } from "../sagas/define-sagas.ts";
import { type SagaPart, strict } from "../sagas/program.ts";
import {
  all,
  beat,
  definePlan,
  flow,
  type OrderOptions,
  order,
  worker,
} from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

const PLANTED = "planted in etask 0.7.0, whose simulation missed it";
const PLANTED_LATER = "planted in etask 0.8.0";
const PLANTED_LAST = "planted in etask 0.11.0";
const BOOKING: SagaPart = { kind: "function", tries: [], undo: [] };
const NAP: SagaPart = { kind: "sleep", ms: 5_000 };
const ONE_SLOT = { concurrency: 1, leaseTtl: "30s" } as const;
const PER_SECOND = { across: "rate", starts: "1/1s" } as const;

/** Enqueues `count` tasks at once, numbered from `first` on. */
function burst(at: number, first: number, count: number, how: OrderOptions) {
  return Array.from({ length: count }, (_, index) => ({ at, act: order(first + index, how) }));
}

/** Bugs that leave the store consistent, so that only the journal shows them. */
export const PROMISE_MUTATIONS: readonly Mutation[] = [
  {
    name: "enqueued twice",
    bug: "An enqueue without an id stores two tasks.",
    source: PLANTED,
    edits: [
      {
        file: "src/broker/producer.ts",
        find: "  async enqueue(request: EnqueueRequest, wait?: WaitOptions): Promise<EnqueueReceipt> {",
        replace: `  async enqueue(request, wait, isTwin) {
    if (!isTwin) await this.enqueue(request, wait, true);`,
      },
    ],
    caughtBy: ["once"],
    when: "No fault: a task is enqueued.",
    plan: definePlan({ steps: [{ at: 500, act: { ...order(1), options: { queue: "a" } } }] }),
  },
  {
    name: "a tenth of the delay",
    bug: "A task is stored with an earlier time than its caller asked for.",
    source: PLANTED,
    edits: [
      {
        file: "src/broker/enqueue/spec.ts",
        find: "at > now ? at : undefined;",
        replace: "at > now ? now + Math.ceil((at - now) / 10) : undefined;",
      },
    ],
    caughtBy: ["time"],
    when: "No fault: a task is delayed.",
    plan: definePlan({ steps: [{ at: 500, act: order(1, { in: 3_000 }) }] }),
  },
  {
    name: "one attempt too many",
    bug: "A task is retried after the last attempt of its policy.",
    source: PLANTED,
    edits: [
      {
        file: "src/task/define/retry-policy.ts",
        find: "failures >= policy.attempts",
        replace: "failures > policy.attempts",
      },
    ],
    caughtBy: ["attempts"],
    when: "No fault: a task fails twice, and has two attempts.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { name: "bounded", moves: ["fail", "fail"] }) }],
    }),
  },
  {
    name: "one lead for all types",
    bug: "A batch under a rate limit lowers the rate of every other limit in its worker.",
    source: "etask 0.7.0",
    edits: [
      {
        file: "src/worker/take/limits/start-margins.ts",
        find: "this.#margins.get(name)?.ms ?? MARGIN_MS_MIN",
        replace: "Math.max(MARGIN_MS_MIN, ...[...this.#margins.values()].map(({ ms }) => ms))",
      },
    ],
    caughtBy: ["free slot"],
    when: "No fault: a batch has waited, and then other tasks use up their rate.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { name: "batched", limit: { starts: "5/1s" } }) },
        ...burst(2_000, 2, 3, { limit: PER_SECOND }),
      ],
    }),
  },
  {
    name: "passed while its line is read",
    bug: "A lower priority passes the tasks of a line whose first ones another worker has taken.",
    source: "etask 0.7.0",
    edits: [
      {
        file: "src/worker/take/limits/subqueue-updates.ts",
        find: "modRevision);\n      table.waits.beginIfEmptied(subqueue);",
        replace: "modRevision);",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: one worker is busy while the other serves a long line.",
    plan: definePlan({
      cast: [beat("beat"), worker("one", ONE_SLOT), worker("other", ONE_SLOT)],
      busyMs: 100_000,
      // One round meets the race about every other time.
      steps: Array.from({ length: 8 }).flatMap((_, round) => {
        const [at, first] = [round * 12_000, round * 100];
        const limit = { key: `k${round}`, ready: 1 };
        return [
          { at: at + 500, act: order(first + 1, { moves: ["ignore the signal"] }) },
          ...burst(at + 600, first + 10, 22, { moves: ["work"], limit }),
          ...burst(at + 700, first + 50, 20, { moves: ["work"], priority: 1 }),
        ];
      }),
    }),
  },
  {
    name: "old tasks wait for the next search",
    bug: "A worker takes much younger tasks of its own, although it has seen older ones of another.",
    source: "etask 0.7.0",
    edits: [
      {
        file: "src/worker/take/arbiter/helping.ts",
        find: "return youngerByHeadStart(hint.order) < olderByHeadStart(order);",
        replace: "return false;",
      },
    ],
    caughtBy: ["order"],
    when: "No fault: one of two full workers gets a slot, and two bursts of tasks wait.",
    plan: definePlan({
      cast: [beat("beat"), worker("one", ONE_SLOT), worker("other", ONE_SLOT)],
      steps: [
        { at: 500, act: order(1, { moves: ["hang"] }) },
        { at: 4_000, act: order(2, { moves: ["hang"] }) },
        ...burst(5_000, 10, 7, { moves: ["work"] }),
        ...burst(15_000, 50, 10, { moves: ["work"] }),
      ],
      busyMs: 25_000,
    }),
  },
  {
    name: "a new task is not found",
    bug: "The watch of a task that has just been enqueued throws `TASK_NOT_FOUND`.",
    source: "etask 0.7.0",
    edits: [
      NO_FRESH_READS,
      {
        file: "src/backend/watch-task.ts",
        find: "  if (hasEnded && isUnfinishedLater) return undefined;",
        replace: "",
      },
    ],
    caughtBy: ["watches"],
    when: "The first reads of a watch are stale.",
    plan: definePlan({
      steps: [{ at: 500, act: { ...order(1, { in: 1_000 }), wait: true } }],
      incidents: Array.from({ length: 5 }, () => ({
        at: 0,
        kind: "stale",
        actor: "user",
        on: "read task/t1#",
      })),
    }),
  },
  {
    name: "a task's watch stays silent",
    bug: "The watch of a task never ends, because the server has forgotten it.",
    source: "etask 0.7.0",
    edits: [
      {
        file: "src/backend/watch-task.ts",
        find: "{ after: readRevision, signal })",
        replace: "{ after: readRevision, signal, check: { spotCheck() { throw new Error(); } } })",
      },
    ],
    caughtBy: ["watches"],
    when: "The watches of a caller fall silent.",
    plan: definePlan({
      steps: [{ at: 500, act: { ...order(1, { in: 1_000 }), wait: true } }],
      incidents: Array.from({ length: 2 }, () => ({
        at: 0,
        kind: "watchSilent",
        actor: "user",
        on: "watch task/t1#",
      })),
      busyMs: 200_000,
    }),
  },
  {
    name: "a step after the cancel",
    bug: "A workflow starts its next step, because its worker has not heard of the cancel yet.",
    source: PLANTED_LATER,
    edits: [
      {
        file: "src/worker/steps/step-commits.ts",
        find: "[run.attempt.id, ...ancestors].map(",
        replace: "ancestors.map(",
      },
    ],
    caughtBy: ["cancel"],
    when: "A workflow is cancelled just before a step ends, and all watches lag.",
    plan: definePlan({
      rates: { ...NO_FAULTS, watchLag: 1 },
      steps: [1, 2, 3].flatMap((n) => [
        { at: 500, act: flow(n, Array(20).fill(all({ kind: "function", moves: ["work"] }))) },
        { at: 2_000 + n * 1_000, act: { kind: "cancel", id: `t${n}`, graceMs: 5_000 } },
      ]),
    }),
  },
  {
    name: "begun before its undo is stored",
    bug: "A step with `undoIfUnsure` has done its work, and is not undone.",
    source: PLANTED_LATER,
    edits: [
      {
        file: "src/worker/steps/kinds/undo.ts",
        find: 'return journal.write(attachedKey(key, "undo"), record);',
        replace: 'journal.writeLater(attachedKey(key, "undo"), record);',
      },
    ],
    caughtBy: ["steps"],
    when: "A worker is killed while the record of an undo is delayed, and the workflow is cancelled.",
    plan: definePlan({
      steps: [
        {
          at: 500,
          act: flow(1, [all({ kind: "function", moves: ["dawdle"], undoIfUnsure: true })]),
        },
        { at: 700, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
      incidents: [
        { at: 0, kind: "slow", actor: "worker", on: "!undo", ms: 6_000 },
        { at: 600, kind: "kill", actor: "worker", ms: 500 },
      ],
    }),
  },
  {
    name: "a tick overwrites a pause",
    bug: "A schedule goes on after its pause was confirmed.",
    source: PLANTED_LATER,
    edits: [
      {
        file: "src/schedule/run-part.ts",
        find: "[keyUnchanged(key, revision), ...enqueue.guards]",
        replace: "enqueue.guards",
      },
    ],
    caughtBy: ["I10", "ticks"],
    when: "A schedule is paused while the commit of a tick is on its way.",
    plan: definePlan({
      steps: [
        { at: 500, act: { kind: "schedule", name: "s", everyMs: 1_000, n: 1 } },
        { at: 3_500, act: { kind: "pause schedule", name: "s" } },
      ],
      incidents: [{ at: 2_500, kind: "slow", actor: "beat", on: "+schedule/s", ms: 900 }],
    }),
  },
  {
    name: "plain batches first",
    bug: "Batches of plain tasks hold up an older keyed task.",
    source: PLANTED_LAST,
    edits: [
      {
        file: "src/worker/take/limits/alternation.ts",
        find: "this.#surplusIn(level) <= 0 || joinsBatch(keyed.head) ? keyed : first",
        replace: "first",
      },
    ],
    caughtBy: ["turns"],
    when: "No fault: a keyed task waits, and many plain tasks of its batched type come later.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", ONE_SLOT)],
      steps: [
        { at: 500, act: order(1, { moves: ["dawdle"] }) },
        { at: 600, act: order(2, { name: "batched", limit: { key: "k", running: 1 } }) },
        ...burst(700, 10, 12, { name: "batched", moves: ["work"] }),
      ],
    }),
  },
  {
    name: "an edit is lost in an undo",
    bug: "After its undos, a workflow gets the priority of its enqueue back, not that of an edit.",
    source: PLANTED_LAST,
    edits: [
      {
        file: "src/broker/moves/begin-undo.ts",
        find: "priority: spec.ending?.priority ?? position.priority",
        replace: "priority: spec.priority",
      },
    ],
    caughtBy: ["once"],
    when: "No fault: a workflow is edited, cancelled, undone and retried.",
    plan: definePlan({
      steps: [
        at(500, enqueue({ stages: [strict(BOOKING), strict(NAP)] }, { priority: 4 })),
        { at: 1_500, act: { kind: "update", id: "g", change: { priority: 6 } } },
        at(2_500, CANCEL, "end", { kind: "retry" }),
      ],
    }),
  },
  {
    name: "a late worker moves a date",
    bug: "A wait that begins after its date gets the signals that were sent in between.",
    source: "etask 0.11.0",
    edits: [
      {
        file: "src/worker/steps/kinds/wait.ts",
        find: "if (this.#isDate) return",
        replace: "if (false) return",
      },
    ],
    caughtBy: ["signals"],
    when: "No fault: a signal is sent after a date, and the first worker starts after that.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { from: 4_000 })],
      steps: [
        { at: 500, act: flow(1, [all({ kind: "signal", ms: 0, date: EPOCH_MS + 2_000 })]) },
        { at: 3_000, act: { kind: "signal", id: "t1" } },
      ],
    }),
  },
  {
    name: "a date is due at once",
    bug: "A sleep until a date ends before that date.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/steps/kinds/deadline.ts",
        find: "return { until, isDate: true };",
        replace: "return { until: now, isDate: true };",
      },
    ],
    caughtBy: ["time"],
    when: "No fault: a workflow sleeps until a date.",
    plan: definePlan({
      steps: [{ at: 500, act: flow(1, [all({ kind: "sleep", ms: 0, date: EPOCH_MS + 3_000 })]) }],
    }),
  },
];
