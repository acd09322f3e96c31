import type { FixedLimit } from "../../src/task/define/enqueue-options.ts";
import { beat, definePlan, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_AUDIT } from "./no-audit.ts";

const ONE: FixedLimit = { across: "one", running: 1 };
const OPEN: FixedLimit = { across: "open", unfinished: 1 };
/** A limit so large that workers reserve permits of it. */
const WIDE: FixedLimit = { across: "wide", running: 24 };
const TWO_QUEUES = [beat("beat"), worker("worker"), worker("other", { queues: ["b"] })];

/** Two tasks that must not run at once; the first one's handler ignores its signal. */
const DEAF_THEN_NEXT = [
  { at: 500, act: order(1, { name: "bounded", moves: ["hang"], limit: ONE }) },
  { at: 600, act: order(2, { moves: ["work"], limit: ONE }) },
];

/** Bugs by which a limit lets too many tasks run, or none any more. */
export const LIMIT_MUTATIONS: readonly Mutation[] = [
  {
    name: "a permit for two",
    bug: "Two workers take the last permit of a limit at the same time, and both run a task.",
    source: "Prefect #14869 (with a limit of 1 two runs start at the same time)",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "    guards.push(keyUnchanged(key, revision));",
        replace: "",
      },
    ],
    caughtBy: ["W8"],
    when: "A task runs, and another worker does not know of it yet.",
    plan: definePlan({
      cast: TWO_QUEUES,
      steps: [
        { at: 100, act: order(1, { queue: "b", limit: ONE }) },
        { at: 1_000, act: order(2, { moves: ["dawdle"], limit: ONE }) },
        { at: 1_500, act: order(3, { queue: "b", limit: ONE }) },
      ],
      incidents: [{ at: 900, kind: "watchLag", actor: "other", on: "watch permit/", ms: 2_000 }],
    }),
  },
  {
    name: "a stub without its task",
    bug: "A worker that has read only the keys of a line loses its tasks when it reads them.",
    source: "considered during development",
    edits: [
      {
        file: "src/worker/take/limits/subqueue-loader.ts",
        find: "if (entry) subqueue.feed.insert(entry);",
        replace: "if (entry?.version === 0) subqueue.feed.insert(entry);",
      },
    ],
    caughtBy: ["W9", "I15"],
    when: "No fault: a worker starts beside more keyed tasks than fit into a page.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { from: 1_000 })],
      steps: [1, 2, 3].map((n) => ({
        at: 500,
        act: order(n, { limit: { ...ONE, key: `k${n}` } }),
      })),
      subqueuesPage: 1,
    }),
  },
  {
    name: "a place that is never left",
    bug: "A task has ended, but its permit of a limit is not released.",
    source: "Prefect #8251 (limits stay full, and nothing runs)",
    edits: [
      {
        file: "src/broker/moves/finish.ts",
        find: "...permitsIn(state).map(del)",
        replace: "...permitsIn(state).map(del).slice(9)",
      },
    ],
    caughtBy: ["W9"],
    when: "No fault: a task succeeds, and another one waits for its permit.",
    plan: definePlan({
      steps: [1, 2].map((n) => ({ at: 500, act: order(n, { limit: ONE }) })),
    }),
  },
  {
    name: "a retry that keeps its place",
    bug: "A task that waits for its retry still has its permit.",
    source: "Trigger.dev #4540 (slots leak on some of the exit paths)",
    edits: [
      {
        file: "src/task/records/index-entries.ts",
        find: 'const keys = state.state === "running" ? [...permits, ...kept] : kept;',
        replace: "const keys = [...permits, ...kept];",
      },
      {
        file: "src/task/records/next-state.ts",
        find: "const DROPPED_IF_SCHEDULED = ownFieldsExcept(",
        replace: 'const DROPPED_IF_SCHEDULED = ownFieldsExcept("permits", ',
      },
    ],
    caughtBy: ["I3"],
    when: "No fault: a task fails once, and is retried.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { name: "patient", moves: ["fail"], limit: ONE }) }],
    }),
  },
  {
    name: "unfinished and forgotten",
    bug: "After a failed attempt, other tasks start before the task has ended.",
    source: "considered when limits were designed",
    edits: [
      {
        file: "src/task/records/index-entries.ts",
        find: 'const keys = state.state === "running" ? [...permits, ...kept] : kept;',
        replace: 'const keys = state.state === "running" ? [...permits, ...kept] : [];',
      },
    ],
    caughtBy: ["W8"],
    when: "No fault: a task fails once, and is retried.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1, { name: "patient", moves: ["fail"], limit: OPEN }) }],
    }),
  },
  {
    name: "too late, and still there",
    bug: "A handler continues after its timeout, and another task runs beside it.",
    source: "Solid Queue #689, #761 (a lock is released while the job still runs)",
    edits: [
      {
        file: "src/worker/run/outcome-recorder.ts",
        find: "const leavesPermits = !run.handlerEnded && ",
        replace: "const leavesPermits = attempt.fence === -1 && ",
      },
    ],
    caughtBy: ["W8"],
    when: "A handler ignores its signal.",
    plan: definePlan({ steps: DEAF_THEN_NEXT }),
  },
  {
    name: "a zombie's place",
    bug: "A handler ends long after its attempt, and its permit is not released.",
    source: "Trigger.dev #4540 (slots leak on some of the exit paths)",
    edits: [
      {
        file: "src/worker/run/outcome-recorder.ts",
        find: "if (permits.length > 0 || mayHaveMarker) this.#freeLater(run, permits);",
        replace: "if (permits.length > 99) this.#freeLater(run, permits);",
      },
    ],
    caughtBy: ["W9"],
    when: "A handler ignores its signal, and ends later.",
    plan: definePlan({ steps: DEAF_THEN_NEXT }),
  },
  {
    name: "buried with its worker",
    bug: "A worker dies with a handler whose task has ended, and its permit is not released.",
    source: "found by this simulation; Solid Queue #546 (a worker dies, and its limit stays full)",
    edits: [
      {
        file: "src/broker/moves/rescue-worker.ts",
        find: "const hasFreedAll = await",
        replace: "const hasFreedAll = true || await",
      },
    ],
    caughtBy: ["W9"],
    when: "A handler ignores its signal, and its worker is killed after the attempt.",
    plan: definePlan({
      steps: DEAF_THEN_NEXT,
      incidents: [{ at: 6_000, kind: "kill", actor: "worker", ms: 500 }],
    }),
  },
  {
    name: "lent while it is needed",
    bug: "A worker reuses a permit for the next task while the handler of the last one still runs.",
    source: "considered when workers got their own permits",
    edits: [
      {
        file: "src/worker/take/reservation.ts",
        find: "handlerDone.then(() => permits.returnLent(lent));",
        replace: "permits.returnLent(lent);",
      },
    ],
    caughtBy: ["W8"],
    when: "Handlers ignore their signal, and other tasks wait.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { concurrency: 4 })],
      steps: [1, 2, 3, 4, 5, 6].map((n) => {
        const name = n < 5 ? "bounded" : "plain";
        const moves = [n < 5 ? "hang" : "dawdle"] as const;
        return { at: 500 + Math.floor(n / 5) * 500, act: order(n, { name, moves, limit: WIDE }) };
      }),
    }),
  },
  {
    name: "lent by a dead worker",
    bug: "A worker with its own permits dies, and they are not released.",
    source: "considered when workers got their own permits",
    edits: [
      {
        file: "src/broker/moves/take.ts",
        find: "if (entries.some(isLent)) writes.push(",
        replace: "if (entries.every((entry) => !entry)) writes.push(",
      },
    ],
    caughtBy: ["W9"],
    when: "A worker is killed just after its tasks have ended.",
    plan: definePlan({
      cast: [
        beat("beat"),
        worker("worker", { concurrency: 4 }),
        worker("other", { queues: ["b"] }),
      ],
      steps: [1, 2, 3, 4].map((n) => ({ at: 500, act: order(n, { limit: WIDE }) })),
      incidents: [{ at: 560, kind: "kill", actor: "worker", ms: 60_000 }],
    }),
  },
  {
    name: "a start forgotten with its worker",
    bug: "A worker dies, and the tasks that it has started no longer count for the rate.",
    source: "found by this simulation",
    edits: [
      {
        file: "src/broker/moves/permits.ts",
        find: "if (permit?.worker !== worker || permit.at !== undefined) continue;",
        replace: "if (permit?.worker !== worker) continue;",
      },
    ],
    caughtBy: ["W8", "limits"],
    when: "A worker with a rate-limited task is killed.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["hang"], limit: { across: "rate", starts: "1/30s" } }) },
      ],
      incidents: [{ at: 1_500, kind: "kill", actor: "worker", ms: 500 }],
    }),
  },
  {
    name: "a refusal that passes",
    bug: "A take was refused because there was no permit; a late duplicate succeeds, and nobody runs the task.",
    source: "considered when limits were designed",
    edits: [
      NO_AUDIT,
      {
        file: "src/broker/moves/take.ts",
        find: "  if (record.parent || entry.permits) guards.push(...notVoided);",
        replace: "",
      },
    ],
    caughtBy: ["I15"],
    when: "A take arrives twice: while another task has the permit, and after that.",
    plan: definePlan({
      cast: [
        beat("beat"),
        worker("worker", { concurrency: 1 }),
        worker("other", { queues: ["b"] }),
      ],
      steps: [
        { at: 1_000, act: order(1, { limit: ONE }) },
        { at: 1_100, act: order(2, { queue: "b", moves: ["ignore the signal"], limit: ONE }) },
        { at: 4_500, act: order(3, { moves: ["ignore the signal"] }) },
      ],
      incidents: [{ at: 900, kind: "late", actor: "worker", on: "+permit/one/#0", ms: 4_000 }],
    }),
  },
  {
    name: "a lower number heard first",
    bug: "A number is lowered, and a worker gives one permit too many, because it considers only free ones.",
    source: "considered when this simulation was written",
    edits: [
      {
        file: "src/broker/limits/permit-cache.ts",
        find: "if (revision > this.#permitsKnownAt)",
        replace: "if (revision < 0)",
      },
    ],
    caughtBy: ["W8"],
    when: "A worker learns of a lower number before it learns who has the permits above it.",
    plan: definePlan({
      cast: [
        beat("beat"),
        worker("worker", { concurrency: 9 }),
        worker("other", { queues: ["b"] }),
      ],
      steps: [
        { at: 100, act: order(9, { queue: "b", limit: { across: "few", running: 2 } }) },
        // Whichever permit a worker takes first, the higher permit of one key is left.
        ...["x", "y"].flatMap((key, at) => {
          const limit = { across: "few", key, running: 2 };
          const moves = [["ignore the signal"], ["work"]] as const;
          return [
            { at: 1_000, act: order(at * 2 + 1, { moves: moves[at] ?? [], limit }) },
            { at: 1_050, act: order(at * 2 + 2, { moves: moves[1 - at] ?? [], limit }) },
            { at: 2_100, act: order(at + 5, { queue: "b", moves: ["work"], limit }) },
          ];
        }),
        { at: 2_000, act: { kind: "set limit", limit: "few", options: { running: 1 } } },
      ],
      incidents: [{ at: 900, kind: "watchLag", actor: "other", on: "watch permit/", ms: 3_000 }],
    }),
  },
  {
    name: "paused by hearsay",
    bug: "A limit was paused, and a worker that does not know of it starts one more task.",
    source: "queues that tell their workers of a pause by a message",
    edits: [
      {
        file: "src/broker/limits/permit-cache.ts",
        find: "guards.push(this.#settings.of(limit.name).guard, ...blockedGuards);",
        replace: "guards.push(...blockedGuards);",
      },
    ],
    caughtBy: ["W8"],
    when: "A task is enqueued before the worker learns that its limit is paused.",
    plan: definePlan({
      steps: [
        { at: 100, act: order(1, { limit: ONE }) },
        { at: 1_000, act: { kind: "pause limit", limit: "one", options: { for: 5_000 } } },
        { at: 1_200, act: order(2, { limit: ONE }) },
      ],
      incidents: [{ at: 900, kind: "watchLag", actor: "worker", on: "watch limit/", ms: 2_000 }],
    }),
  },
  {
    name: "started later than counted",
    bug: "A task starts long after it was counted, together with as many others as the rate allows.",
    source: "rate limits that count takes, although a service counts calls",
    edits: [
      {
        file: "src/worker/take/reservation.ts",
        find: "runtime.clock.now() > start.by ||",
        replace: "false ||",
      },
    ],
    caughtBy: ["limits"],
    when: "A worker reads a large task, which takes longer than the period of the rate.",
    plan: definePlan({
      steps: [1, 2].map((n) => {
        const limit = { across: "rate", starts: "1/1s" };
        return { at: 400 + 100 * n, act: order(n, { large: n === 1, limit }) };
      }),
      incidents: [{ at: 0, kind: "slow", on: "answer: read task/t1#spec", ms: 1_500 }],
    }),
  },
  {
    name: "the first place alone",
    bug: "A worker checks one permit of a limit, finds it taken, and ignores the free ones.",
    source: "considered when limits were designed",
    edits: [
      {
        file: "src/broker/limits/semaphore.ts",
        find: "for (let step = 0; step < end; step += 1) {",
        replace: "for (let step = 0; step < 1; step += 1) {",
      },
    ],
    caughtBy: ["W9"],
    when: "No fault: one of two permits is taken for long, and another task waits.",
    plan: definePlan({
      steps: [1, 2].map((n) => {
        const limit = { across: "few", running: 2 };
        return { at: 400 + 100 * n, act: order(n, { moves: [n === 1 ? "hang" : "work"], limit }) };
      }),
      busyMs: 2_500,
    }),
  },
  {
    name: "nobody calls the next one",
    bug: "A permit is free again, but the task that waited for it does not start.",
    source:
      "Solid Queue #689 (a job that is blocked just when a permit becomes free stays blocked)",
    edits: [
      {
        file: "src/worker/take/limits/blocked-subqueues.ts",
        find: "if (waits) this.#markUnblocked(semaphore);",
        replace: "if (waits) this.#removeFromUnblocked(semaphore);",
      },
    ],
    caughtBy: ["W9"],
    when: "No fault: a task waits until another one has ended.",
    plan: definePlan({
      // With a worker of another queue, the permit is freed instead of passed on.
      cast: TWO_QUEUES,
      steps: [1, 2].map((n) => ({
        at: 400 + 100 * n,
        act: order(n, { moves: ["work"], limit: ONE }),
      })),
    }),
  },
  {
    name: "deaf to free places",
    bug: "A worker's watch stops silently, and it never learns that a permit is free.",
    source: "found by this simulation; etcd 3.4 (watches that starve)",
    edits: [
      {
        file: "src/coordination/checks/checked-watch.ts",
        find: "    if (!this.#openWatch) return;",
        replace: '    if (!this.#openWatch || this.range.start === "permit/") return;',
      },
    ],
    caughtBy: ["W9"],
    when: "A task waits for another one, and its worker's watch of permits is dead.",
    plan: definePlan({
      cast: TWO_QUEUES,
      steps: [
        { at: 100, act: order(1, { queue: "b", limit: ONE }) },
        { at: 1_000, act: order(2, { moves: ["dawdle"], limit: ONE }) },
        { at: 1_500, act: order(3, { queue: "b", limit: ONE }) },
      ],
      incidents: [{ at: 2_000, kind: "watchSilent", actor: "other", on: "watch permit/" }],
    }),
  },
  {
    name: "deaf to its lines",
    bug: "A worker's watch of lines stops silently, and new tasks with limits wait forever.",
    source: "etcd 3.4 (watches that starve)",
    edits: [
      {
        file: "src/coordination/checks/checked-watch.ts",
        find: "    if (!this.#openWatch) return;",
        replace: "    if (!this.#openWatch || this.#deps.isBacklog) return;",
      },
    ],
    caughtBy: ["W9"],
    when: "A task with a limit is enqueued while its worker's watch of lines is dead.",
    plan: definePlan({
      cast: TWO_QUEUES,
      steps: [
        { at: 100, act: order(1, { queue: "b", limit: ONE }) },
        { at: 2_500, act: order(2, { queue: "b", limit: ONE }) },
      ],
      incidents: [{ at: 2_000, kind: "watchSilent", actor: "other", on: "watch ready/b/9/" }],
    }),
  },
  {
    name: "the same one again",
    bug: "A customer with many tasks blocks all others until it has none left.",
    source: "queues with a single list for all customers",
    edits: [
      {
        file: "src/worker/take/limits/round-robin.ts",
        find: "    this.#serial += 1;\n",
        replace: "    if (readyLimit) return;\n    this.#serial += 1;\n",
      },
    ],
    caughtBy: ["turns"],
    when: "No fault: one key has many tasks, and another one a few that came later.",
    plan: definePlan({
      cast: [beat("beat"), worker("worker", { concurrency: 1 })],
      steps: Array.from({ length: 24 }, (_, at) => {
        const limit = { across: "turns", key: at < 20 ? "x" : "y", ready: 1 };
        return { at: 500 + at, act: order(at + 1, { moves: ["work"], limit }) };
      }),
    }),
  },
];
