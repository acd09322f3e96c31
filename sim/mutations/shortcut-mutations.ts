import type { Arrival } from "../cluster/plan.ts";
import { at, enqueue } from "../sagas/define-sagas.ts";
import { type Program, strict } from "../sagas/program.ts";
import { definePlan, order } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

const SUCCESSOR = "src/worker/take/limits/successor.ts";
const PERMIT_CACHE = "src/broker/limits/permit-cache.ts";
const source = "considered during development";

const TWO_SUBQUEUES: readonly Arrival[] = [
  ...Array<Arrival>(30).fill({ at: 500, ms: 50, type: "sharedOne" }),
  { at: 800, ms: 50, type: "sharedOne", queue: "other" },
];

const ONE = { across: "one", running: 1 };
const PAUSED = [
  ...[1, 2].map((n) => ({ at: 400 * n, act: order(n, { moves: ["dawdle"], limit: ONE }) })),
  { at: 2_000, act: { kind: "pause limit", limit: "one", options: {} } } as const,
];

/** The child wins in the first run, and loses in the second one. */
const RACE: Program = {
  stages: [
    {
      waits: "first",
      parts: [
        { kind: "task", moves: ["succeed", "dawdle"] },
        { kind: "sleep", ms: 1_000 },
      ],
    },
    strict({ kind: "sleep", ms: 4_000 }),
  ],
};

/** Bugs in the shortcuts that save round trips between the tasks of a worker. */
export const SHORTCUT_MUTATIONS: readonly Mutation[] = [
  {
    name: "a line keeps its permit",
    bug: "A permit goes from task to task of one queue, while a task of another queue waits for it.",
    source,
    edits: [
      { file: SUCCESSOR, find: "rival ? undefined : ", replace: "" },
      { file: SUCCESSOR, find: "window.hasRivalOf?.(head, semaphore)", replace: "!window" },
    ],
    caughtBy: ["M5"],
    when: "No fault: two queues of a worker share a limit, and one has a backlog.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 2, queues: ["default", "other"] }],
      arrivals: TWO_SUBQUEUES,
      endsAt: 4_000,
    },
  },
  {
    name: "a worker keeps its permit",
    bug: "A permit goes from task to task of one worker, while a task that it cannot see waits for it.",
    source,
    edits: [{ file: SUCCESSOR, find: "!arbiter.candidates.seesAllTasks", replace: "!arbiter" }],
    caughtBy: ["M5"],
    when: "No fault: the queues of two workers share a limit, and one has a backlog.",
    plan: {
      seed: 1,
      workers: [{ concurrency: 2 }, { concurrency: 2, queues: ["other"] }],
      arrivals: TWO_SUBQUEUES,
      endsAt: 4_000,
    },
  },
  {
    name: "passed on during a pause",
    bug: "A success passes its permit to the next task, although their limit is paused.",
    source,
    edits: [{ file: PERMIT_CACHE, find: " || this.supply(limit, now).free !== 0", replace: "" }],
    caughtBy: ["W8"],
    when: "No fault: a limit is paused while one task runs and another one waits.",
    plan: definePlan({ steps: PAUSED }),
  },
  {
    name: "passed on by old settings",
    bug: "A success passes its permit on, because its worker does not know of a pause yet.",
    source,
    edits: [{ file: PERMIT_CACHE, find: "[this.#settings.of(limit.name).guard]", replace: "[]" }],
    caughtBy: ["W8"],
    when: "A limit is paused while one task runs and another one waits, and the worker's watch lags.",
    plan: definePlan({
      steps: PAUSED,
      incidents: [{ at: 1_900, kind: "watchLag", actor: "worker", on: "watch limit/", ms: 5_000 }],
    }),
  },
  {
    name: "the success of a namesake",
    bug: "A workflow gets the result of an earlier child with the same id, while its own still runs.",
    source,
    edits: [
      {
        file: "src/worker/steps/engine/journal.ts",
        find: " || entry.modRevision <= Math.max(this.revisionOf(key), retriedBy)",
        replace: "",
      },
    ],
    caughtBy: ["W3"],
    when: "No fault: a workflow is removed and enqueued again, and wakes while its child runs.",
    plan: definePlan({
      steps: [at(500, enqueue(RACE)), at(6_000, { kind: "remove" }, enqueue(RACE))],
      busyMs: 15_000,
    }),
  },
  {
    name: "early steps from a stale read",
    bug: "A woken workflow reads its steps beside its spec, misses the last ones, and runs them again.",
    source,
    edits: [NO_FRESH_READS],
    caughtBy: ["R6"],
    when: "A workflow wakes, and reads the store's state before its last step.",
    plan: definePlan({
      steps: [
        at(
          500,
          enqueue({
            stages: [
              strict({ kind: "task", moves: ["dawdle"] }, { kind: "function", tries: ["work"] }),
            ],
          }),
        ),
      ],
      incidents: [{ at: 1_500, kind: "stale", actor: "worker", on: "read step/g#" }],
    }),
  },
];
