import { at, CANCEL, enqueue, inputOf, start } from "../sagas/define-sagas.ts";
import { type Program, type SagaPart, strict } from "../sagas/program.ts";
import { tagOf } from "../sagas/visits.ts";
import { beat, definePlan, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const CHANGE_SPEC = "src/broker/moves/change-spec.ts";
const KEYS = "src/task/steps/idempotency-key.ts";
const FORGOTTEN = "src/worker/steps/engine/remove-forgotten.ts";

const FAILS: SagaPart = { kind: "function", tries: ["fail for good", "fail for good"] };
const SLEEP: SagaPart = { kind: "sleep", ms: 3_000 };
const LEG: SagaPart = { kind: "task", moves: [] };
const FAILING: Program = { stages: [strict({ kind: "function", tries: [] }), strict(FAILS)] };
const LISTENING: Program = { stages: [strict({ kind: "signal", ms: 1_000 }), strict(SLEEP)] };
const SLEEPING: Program = { stages: [strict(SLEEP)] };
const LOOP: Program = { ...SLEEPING, laps: 1 };

/** Its undo fails once it is cancelled. */
const BOOKING: Program = {
  stages: [strict({ kind: "function", tries: [], undo: ["fail for good"] }), strict(SLEEP)],
};
const NESTED: Program = {
  stages: [
    strict({ kind: "saga", program: { stages: [strict({ kind: "saga", program: BOOKING })] } }),
  ],
};

const ASK = { at: 700, actor: "beat", act: { kind: "ask", id: "g", note: "q" } } as const;

/** Bugs in what a new run takes over from the last one, and in what it renews. */
export const CARRY_MUTATIONS: readonly Mutation[] = [
  {
    name: "a key that comes back",
    bug: "A step gets the key of a refunded charge after two changes of input, and the order ships unpaid.",
    source: "an earlier etask",
    edits: [
      {
        file: CHANGE_SPEC,
        find: "  const next = nextRound(counted);",
        replace: "  const next = { ...nextRound(counted), round: counted.round === 2 ? 1 : 2 };",
      },
    ],
    caughtBy: ["R6"],
    when: "No fault: a workflow is retried with another input, and then with its first one.",
    plan: definePlan({
      steps: [
        at(500, enqueue(FAILING)),
        at(2_000, { kind: "retry", input: inputOf(FAILING, 1) }),
        at(4_000, { kind: "retry", input: inputOf(FAILING, 0) }),
      ],
    }),
  },
  {
    name: "a key that outlives its workflow",
    bug: "A cart's second purchase gets the idempotency key of the first one, and is not charged.",
    source: "an earlier etask, in which the id of a child was its key",
    edits: [
      { file: KEYS, find: "[spec.id, spec.createdAt, spec.sequence];", replace: "[spec.id];" },
    ],
    caughtBy: ["R6"],
    when: "No fault: a workflow with a child is removed, and its id is used again.",
    plan: definePlan({
      steps: [
        at(500, enqueue({ stages: [strict(LEG)] })),
        at(2_000, { kind: "remove" }, enqueue({ stages: [strict(LEG)] })),
      ],
    }),
  },
  {
    name: "a new key for the same work",
    bug: "A charge that timed out is made a second time by a plain retry.",
    source: "considered when idempotency keys were designed",
    edits: [
      {
        file: "src/broker/retry/next-run.ts",
        find: "    ...cause.spec,",
        replace: "    ...cause.spec,\n    createdAt: readyAt,",
      },
    ],
    caughtBy: ["R7"],
    when: "No fault: a workflow whose step has failed is retried.",
    plan: definePlan({ steps: [at(500, enqueue(FAILING)), at(2_000, { kind: "retry" })] }),
  },
  {
    name: "a restart at the old price",
    bug: "A run that a signal starts has the cost and the limit key of the run before it.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/broker/enqueue/signal-or-start.ts",
        find: "usesLimitsOfCall ? { value, limits }",
        replace: "!areLimitsMissing ? { value }",
      },
    ],
    caughtBy: ["R8"],
    when: "No fault: `signalOrStart` brings another input shortly before the run returns.",
    plan: definePlan({
      steps: [
        at(500, start(LISTENING, "e1", { name: "saga.metered" })),
        at(2_000, start(LISTENING, "e2", { name: "saga.metered", variant: 1 })),
      ],
    }),
  },
  {
    name: "a timeout spent on waiting",
    bug: "A retried workflow runs out of time while it waits for its old steps.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/retry/deferral.ts",
        find: "restartsTimeout ? changedSpec(task, { readyAt: dueAt ?? at }) : task.spec;",
        replace: "task.spec;",
      },
    ],
    caughtBy: ["R8"],
    when: "No fault: a workflow with `totalTimeout` is retried while its child still runs.",
    plan: definePlan({
      steps: [
        at(
          500,
          enqueue(
            { stages: [strict({ kind: "task", moves: ["ignore the signal"] })] },
            { totalTimeout: "1m" },
          ),
        ),
        at(1_500, CANCEL, { kind: "retry" }),
      ],
    }),
  },
  {
    name: "a loop without an end",
    bug: "Each round of a loop gets a new `totalTimeout`, so the loop never times out.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/retry/next-run.ts",
        find: '{ input, startsOver: "again" }',
        replace: '{ input, readyAt, startsOver: "again" }',
      },
      {
        file: "src/broker/retry/next-run.ts",
        find: "specAfterAgain(task, cause.input)",
        replace: "specAfterAgain(task, cause.input, readyAt)",
      },
      {
        file: "src/broker/retry/next-run.ts",
        find: "taken: TakenInput): SpecRecord",
        replace: "taken: TakenInput, readyAt: number): SpecRecord",
      },
    ],
    caughtBy: ["R9"],
    when: "No fault: a workflow with `totalTimeout` returns `again`.",
    plan: definePlan({ steps: [at(500, enqueue(LOOP, { totalTimeout: "1m" }))] }),
  },
  {
    name: "signal ids go with the steps",
    bug: "A webhook that is delivered again after a retry is credited a second time.",
    source: "an earlier etask",
    edits: [
      {
        file: FORGOTTEN,
        find: "const SIGNAL_RECORDS_KEPT = 1_000;",
        replace: "const SIGNAL_RECORDS_KEPT = 0;",
      },
      {
        file: FORGOTTEN,
        find: "const PRUNE_EVERY_ROUNDS = 64;",
        replace: "const PRUNE_EVERY_ROUNDS = 1;",
      },
    ],
    caughtBy: ["R10"],
    when: "No fault: a received signal is sent again after a retry with another input.",
    plan: definePlan({
      steps: [
        at(500, start(LISTENING, "e1")),
        at(1_500, CANCEL, { kind: "retry", input: inputOf(LISTENING, 1) }),
        at(2_000, { kind: "signal", note: "e1" }),
      ],
    }),
  },
  {
    name: "erased, and still there",
    bug: "An interrupted erasure leaves a task without the ids of its signals, so it accepts one twice.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/app/erase/erase-task.ts",
        find: "if (signalKeys.length < PART_OPS_MAX)",
        replace: "if (signalKeys.length === 0)",
      },
    ],
    caughtBy: ["R10"],
    when: "A signal is sent again while the request that erases its task is under way.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { from: 8_000 })],
      steps: [
        at(500, start(LISTENING, "e1", { tags: [tagOf("g")] }), CANCEL),
        { at: 2_000, actor: "beat", act: { kind: "erase", id: "g" } },
        at(3_000, start(LISTENING, "e1")),
      ],
      incidents: [{ at: 0, kind: "slow", on: "-task/g#spec", ms: 2_000 }],
    }),
  },
  {
    name: "a failed undo is forgotten",
    bug: "A refund has failed in a grandchild, and a retry removes every trace of that.",
    source: "an earlier etask",
    edits: [
      {
        file: FORGOTTEN,
        find: " || isUndoing(task.state)) busyChildIds",
        replace: ") busyChildIds",
      },
    ],
    caughtBy: ["R11"],
    when: "No fault: an undo two levels below fails, and the workflow is retried with another input.",
    plan: definePlan({
      steps: [
        at(500, enqueue(NESTED)),
        at(1_500, CANCEL, { kind: "retry", input: inputOf(NESTED, 1) }),
      ],
    }),
  },
  {
    name: "a retried undo is removed",
    bug: "One operator retries a refund while another removes its workflow, and the refund never runs.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/task/removal/belongings.ts",
        find: "return stepEnded(below) && isUndoing(below.task.state);",
        replace: "return below === undefined;",
      },
    ],
    caughtBy: ["I2"],
    when: "The commit of a removal is slow, and a failed undo below is retried meanwhile.",
    plan: definePlan({
      steps: [
        at(500, enqueue({ stages: [strict({ kind: "saga", program: BOOKING })] })),
        at(1_500, CANCEL),
        at(6_000, { kind: "remove" }),
        { ...at(6_200, { kind: "retry below" }), actor: "beat" },
      ],
      incidents: [
        { at: 5_000, kind: "kill", actor: "worker", ms: 3_000 },
        { at: 5_900, kind: "slow", on: "-task/g#spec", ms: 500 },
      ],
    }),
  },
  {
    name: "an ask that nobody answers",
    bug: "The sender of an ask waits until its timeout, although the run that received it is gone.",
    source: "an earlier etask",
    edits: [
      {
        file: FORGOTTEN,
        find: "  await refuseAsks(host, attempt, openAsksIn(forgotten));",
        replace: "",
      },
    ],
    caughtBy: ["R12"],
    when: "No fault: a workflow that has received an ask is cancelled, and restarted by a signal.",
    plan: definePlan({
      steps: [at(500, enqueue(LISTENING)), ASK, at(2_000, CANCEL, start(LISTENING, "e1"))],
    }),
  },
  {
    name: "an unread ask is discarded",
    bug: "A retry with another input deletes an ask that no run has seen, and its sender waits in vain.",
    source: "an earlier etask",
    edits: [
      {
        file: "src/task/steps/discarded-signals.ts",
        find: " && readOr(signal, decodeUnreadSignal)?.ask === undefined",
        replace: "",
      },
    ],
    caughtBy: ["R12"],
    when: "No fault: a workflow with an unread ask is cancelled, and retried with another input.",
    plan: definePlan({
      steps: [
        at(500, enqueue(SLEEPING)),
        ASK,
        at(2_000, CANCEL, { kind: "retry", input: inputOf(SLEEPING, 1) }),
      ],
    }),
  },
  {
    name: "the answer of another ask",
    bug: "The second sender of a signal gets the answer that was meant for the first one.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/moves/signal.ts",
        find: "digestOf([name, id]);",
        replace: "digestOf([name, id?.[0]]);",
      },
    ],
    caughtBy: ["W15"],
    when: "No fault: a workflow is asked twice.",
    plan: definePlan({
      steps: [
        at(
          500,
          enqueue({ stages: [strict({ kind: "signal", ms: 1_000, answers: 0 }), strict(SLEEP)] }),
        ),
        ASK,
        { ...ASK, at: 1_000, act: { ...ASK.act, note: "q2" } },
      ],
    }),
  },
  {
    name: "output that is never taken back",
    bug: "The reader of a stream shows the half answer of a failed try before the whole one.",
    source: "considered when streams were designed",
    edits: [
      {
        file: "src/worker/streams/attempt-streams.ts",
        find: "if (part.record.step === step) this.#log.reset(part);",
        replace: "if (part.record.step === step) void part;",
      },
      {
        file: "src/worker/streams/attempt-streams.ts",
        find: 'if (state !== "valid") this.#log.reset(part, state);',
        replace: "void state;",
      },
    ],
    caughtBy: ["W14"],
    when: "No fault: a step writes to a stream and fails, and its second try succeeds.",
    plan: definePlan({
      steps: [
        at(500, enqueue({ stages: [strict({ kind: "function", tries: ["fail"] })] })),
        { at: 600, actor: "beat", act: { kind: "read", id: "g" } },
      ],
    }),
  },
  {
    name: "a child that is shown unasked",
    bug: "The readers of a workflow get the stream of a child that it has not marked.",
    source: "considered when shown children were designed",
    edits: [
      {
        file: "src/worker/steps/kinds/task.ts",
        find: "this.#hasShownStreams = streams;",
        replace: "this.#hasShownStreams = true;",
      },
    ],
    caughtBy: ["W14"],
    when: "No fault: a workflow runs two tasks, and shows only the first.",
    plan: definePlan({
      steps: [
        at(500, enqueue({ stages: [strict(LEG, LEG)] })),
        { at: 600, actor: "beat", act: { kind: "read", id: "g" } },
      ],
    }),
  },
];
