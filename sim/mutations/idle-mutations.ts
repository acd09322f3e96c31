import type { FixedLimit } from "../../src/task/define/enqueue-options.ts";
import { beat, definePlan, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const ONE: FixedLimit = { across: "one", running: 1 };
const IDLE = { queue: "b", when: "idle", preempt: true, limit: ONE } as const;

/** One worker runs a long idle task, and another worker has a task that needs its permit. */
const IDLE_THEN_NEXT = definePlan({
  cast: [beat("beat"), worker("worker"), worker("other", { queues: ["b"] })],
  steps: [
    { at: 500, act: order(1, { ...IDLE, moves: ["hang", "hang"] }) },
    { at: 3_000, act: order(2, { moves: ["work"], limit: ONE }) },
  ],
  busyMs: 3_500,
});

/** Bugs by which idle work delays other tasks, or is itself delayed for ever. */
export const IDLE_MUTATIONS: readonly Mutation[] = [
  {
    name: "idle work that gives nothing back",
    bug: "A task waits for hours for an idle task that has its permit.",
    source: "an earlier etask, before idle tasks returned permits",
    edits: [
      {
        file: "src/worker/take/taker.ts",
        find: "if (requests.any()) this.#deps.preempt(",
        replace: "if (requests.any('none')) this.#deps.preempt(",
      },
    ],
    caughtBy: ["W9"],
    when: "No fault: an idle task runs, and a regular task needs its permit.",
    plan: IDLE_THEN_NEXT,
  },
  {
    name: "idle work that is kept out for ever",
    bug: "An idle task that was preempted once never runs again.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/limits/permit-requester.ts",
        find: "writes: [del(wantKey(permit))]",
        replace: "writes: []",
      },
    ],
    caughtBy: ["W9"],
    when: "No fault: an idle task is preempted for a regular one, which ends.",
    plan: IDLE_THEN_NEXT,
  },
  {
    name: "a request for a permit that its worker forgets",
    bug: "Idle tasks never run again after a worker has requested the same permit twice.",
    source: "seed 36 of this simulation",
    edits: [
      {
        file: "src/worker/take/limits/permit-requester.ts",
        find: "if (!deps.permits.requests.any()) return;",
        replace: "return;",
      },
    ],
    caughtBy: ["W9"],
    when: "A watch is late while a regular task waits for the permit of an idle one.",
    plan: {
      ...IDLE_THEN_NEXT,
      incidents: [{ at: 2_900, kind: "watchLag", actor: "worker", on: "watch permit/", ms: 1_000 }],
    },
  },
];
