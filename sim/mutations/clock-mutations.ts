import { beat, definePlan, order, worker } from "../world/define-plan.ts";
import type { Incident } from "../world/plan-data.ts";
import type { Mutation } from "./mutations.ts";

const DAYS_MS = 8 * 86_400_000;
const RATE = { across: "rate", starts: "1/1s" } as const;

/**
 * The clock of a process is days ahead for 8 s, which is longer than a Beat's interval for checking
 * what is due.
 */
function leap(actor: string, at: number): Incident[] {
  return [
    { at, kind: "skew", actor, ms: DAYS_MS },
    { at: at + 8_000, kind: "skew", actor, ms: 0 },
  ];
}

/** Bugs in what happens while a clock is ahead for a moment, and in what that leaves behind. */
export const CLOCK_MUTATIONS: readonly Mutation[] = [
  {
    name: "a limit shut until the future",
    bug: "A task that started by a clock that was ahead counts for its rate limit until that time comes.",
    source: "found by setting a clock; Celery #4920 has the same for schedules",
    edits: [
      {
        file: "src/beat/permit-sweeper.ts",
        find: "    if (!isFromAhead(at, clock.now())) return clock.now() - at;",
        replace: "    if (!isFromAhead(at, clock.now()) || at > 0) return clock.now() - at;",
      },
    ],
    caughtBy: ["I15", "W9"],
    when: "The clock of a worker is days ahead for 8 s, in which it starts a task with a rate limit.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { limit: RATE }) },
        { at: 9_000, act: order(2, { limit: RATE }) },
      ],
      incidents: leap("worker", 100),
    }),
  },
  {
    name: "the leader's clock is the time",
    bug: "A clock that is ahead for a moment starts delayed tasks early, and removes ended ones early.",
    source: "found by setting a clock",
    edits: [
      {
        file: "src/beat/steady-clock.ts",
        find: "    if (aheadMs > LEAP_MS) {\n      const slept",
        replace: "    if (aheadMs > Number.MAX_VALUE) {\n      const slept",
      },
    ],
    caughtBy: ["once", "time"],
    when: "The clocks of all processes are days ahead for 8 s, one after another.",
    plan: definePlan({
      cast: [beat("beat"), beat("other"), worker("worker")],
      steps: [{ at: 500, act: order(1, { in: 60_000 }) }],
      incidents: [
        ...leap("beat", 1_000),
        ...leap("other", 10_000),
        ...leap("worker", 20_000),
        ...leap("user", 30_000),
      ],
      busyMs: 40_000,
    }),
  },
  {
    name: "elected with a clock that is ahead",
    bug: "A Beat whose clock was wrong before it was elected runs tasks that are due days later.",
    source: "found by setting a clock",
    edits: [
      {
        file: "src/beat/clock-doubt.ts",
        find: "  if (gapMs <= LEAP_MS) return 0;",
        replace: "  if (gapMs > 0) return 0;",
      },
    ],
    caughtBy: ["time"],
    when: "The Beat that leads is killed, and the clock of the next one is days ahead.",
    plan: definePlan({
      cast: [beat("beat"), beat("next", { from: 1_000 }), worker("worker")],
      steps: [{ at: 500, act: order(1, { in: 60_000 }) }],
      incidents: [
        { at: 0, kind: "skew", actor: "next", ms: DAYS_MS },
        { at: 2_000, kind: "kill", actor: "beat", ms: 60_000 },
      ],
    }),
  },
];
