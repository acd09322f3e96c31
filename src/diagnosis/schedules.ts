/**
 * The health check of schedules. It reports a schedule that is `late` (a due run has not started),
 * `skips` runs, is `behind` (runs pile up in its buffer), or was `dropped` from the code but still
 * runs.
 */

import { byWhom } from "../base/text/by-whom.ts";
import { counted } from "../base/text/counted.ts";
import { ageText } from "../base/time/duration.ts";
import { declaredIn } from "../broker/declarations/live-declarers.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { GRACE_MS } from "../broker/why/rules.ts";
import type { ProblemStatement } from "../broker/why/statement.ts";
import { readSchedules } from "../schedule/change-schedule.ts";
import type { ScheduleRecord, SkipReason } from "../schedule/schedule-record.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { scheduleKey } from "../task/keys/keyspace.ts";
import { readOutline } from "../task/read/outline.ts";
import { viewOf } from "../task/read/view.ts";
import {
  type Advice,
  advise,
  type CheckContext,
  type Finding,
  INTERNAL,
  LATELY_MS,
  warning,
} from "./finding.ts";
import { locationTraits } from "./traits.ts";

/** What keeps the runs of a schedule from taking place. */
const CAUSES = {
  missed: "No Beat was running when they were due",
  overlap: "Its previous run had not ended",
  unique: "Another task held its unique key",
  unhandled: "No Beat has handled it",
  paused: "It is paused",
} as const;

/** Why runs were skipped; `undefined` where the task's definition asks for that. */
const SKIPPED: Readonly<Record<SkipReason, keyof typeof CAUSES | undefined>> = {
  missed: "missed",
  overlap: "overlap",
  "buffer-full": "overlap",
  replaced: "overlap",
  unique: "unique",
  throttle: undefined,
  debounce: undefined,
};

interface ScheduleProblem {
  readonly kind: "late" | "behind" | "skips" | "dropped";
  readonly since: number;
  /** Completes "The schedule …". */
  readonly what: string;
  readonly cause?: keyof typeof CAUSES;
  readonly advice: Advice;
}

/** At most one finding for each of the first 1,000 schedules. */
export async function checkSchedules({ store, now }: CheckContext): Promise<Finding[]> {
  const isDeclared = declaredIn(store);
  const schedules = await readSchedules(store);
  const found = await readBounded(store, schedules, async ({ name, record }, store) => {
    const problem = problemOf(name, record, now);
    if (!problem) return [];
    const { kind, since, what, cause, advice } = problem;
    if (kind === "dropped" && (await isDeclared(scheduleKey(name)))) return [];
    const statement: ProblemStatement = {
      headline: `schedule ${name} ${what}`,
      ...(cause && { cause: `${CAUSES[cause]}${byWhom(record.paused ?? {})}` }),
      subject: { kind: "schedule", name },
    };
    const finding = warning(`schedule-${kind}`, statement, advice);
    const last = cause === "overlap" ? record.runs.at(-1) : undefined;
    const run = last && (await readOutline(store, last.id));
    const traits = run ? locationTraits(viewOf(run)) : [];
    if (cause === "unhandled") traits.push("due");
    return [
      { ...finding, key: `schedule ${name}`, since: new Date(since), [INTERNAL]: { traits } },
    ];
  });
  return found.flat();
}

/** Advice for overlapping runs. It points to the last run first, which may be stuck waiting. */
function overlapAdvice(runs: ScheduleRecord["runs"]): Advice {
  const step = OPERATING_STEPS.endOverlap();
  const last = runs.at(-1);
  return last ? advise(step, `etask tasks why ${last.id}`) : step;
}

/** The first problem that applies to a schedule, if any. */
function problemOf(
  name: string,
  { paused, nextTick, skips, fired, runs, declared, buffered, definition }: ScheduleRecord,
  now: number,
): ScheduleProblem | undefined {
  if (nextTick !== undefined && now - nextTick >= GRACE_MS) {
    const what = `has not started the run that was due ${ageText(now - nextTick)} ago`;
    const advice = paused
      ? advise(undefined, CHANGES.resumeSchedule(name))
      : advise(OPERATING_STEPS.startBeat(), "etask beat");
    return { kind: "late", since: nextTick, what, cause: paused ? "paused" : "unhandled", advice };
  }
  if (paused) return undefined;
  const cause = skips && SKIPPED[skips.why];
  const isMissed = skips?.why === "missed";
  // Report skips if no run has started since (`fired` is unchanged). Missed runs are usually
  // followed by one that catches up, so they stay visible for a while longer.
  if (cause && (skips.fired === fired || (isMissed && now - skips.last < LATELY_MS))) {
    const what = `has skipped ${counted(skips.count, "run")}, the first ${ageText(now - skips.since)} ago`;
    const advice = isMissed ? OPERATING_STEPS.keepBeatRunning() : overlapAdvice(runs);
    return { kind: "skips", since: skips.since, what, cause, advice };
  }
  const [oldest = now] = buffered;
  // One run that waits for its predecessor is what the buffer is for.
  if (now - oldest >= (definition.warnMs ?? (buffered.length > 1 ? GRACE_MS : Infinity))) {
    const what = `is ${counted(buffered.length, "run")} behind, the first due ${ageText(now - oldest)} ago`;
    return { kind: "behind", since: oldest, what, cause: "overlap", advice: overlapAdvice(runs) };
  }
  if (nextTick === undefined || declared?.droppedAt === undefined) return undefined;
  const remove = CHANGES.removeDroppedSchedule(name);
  return {
    kind: "dropped",
    since: declared.droppedAt,
    what: "was removed from the code but is still running",
    advice: advise(OPERATING_STEPS.removeSchedule(), remove),
  };
}
