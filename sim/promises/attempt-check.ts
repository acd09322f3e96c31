/** A task gets the attempts of its policy, no more and no fewer, and with `atMostOnce` one. */
import { type Attempt, attemptsOf } from "./attempts.ts";
import { chancesToRescue, hadFault, isLost, isRescued, RESCUE_MS } from "./faults.ts";
import type { Journal, Phase, Task } from "./journal.ts";
import { longest, timeText } from "./spans.ts";
import { isEnd, isWorkflow } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** Judges what has followed each attempt. */
export function checkAttempts(journal: Journal, verdicts: Verdicts): void {
  for (const task of journal.tasks) {
    for (const attempt of attemptsOf(journal, task)) checkOutcome(journal, attempt, verdicts);
    if (task.runs[0]?.asked.atMostOnce) checkAtMostOnce(journal, task, verdicts);
    else for (const phase of task.phases.filter(isLost)) checkRescue(journal, phase, verdicts);
  }
}

function checkOutcome(journal: Journal, attempt: Attempt, verdicts: Verdicts): void {
  const { run, next, outcome, used } = attempt;
  // `once-check.ts` judges whether a cancel was wanted, and `cancel-check.ts` whether it works.
  if (outcome === "unsure" || next.state === "cancelled") return;
  const actual = isEnd(next) ? next.state : "waiting";
  verdicts.expect("attempts: outcome", next.task.id, allowedAfter(attempt).includes(actual), () => [
    `it is ${actual} (${next.reason}) at ${timeText(next.from)} after "${outcome}", with ` +
      `${used.min} of ${run.asked.attempts} attempts used`,
    (next.reason === "worker-lost" && isLost(run.phase) && "crashing task") ||
      (next.reason === "total-timeout" && "total timeout") ||
      // The store may have lost the record of the handler's start.
      (run.asked.atMostOnce &&
        outcome === "given back" &&
        hadFault(journal, "restore", run.phase) &&
        "restore"),
  ]);
}

function allowedAfter({ run: { asked, end }, outcome, used }: Attempt): string[] {
  if (outcome === "success") return ["succeeded"];
  if (outcome === "snooze") return ["waiting"];
  const asksForRetry = outcome === "failure" && end?.is === "retryAt";
  if (outcome === "final" || (asked.atMostOnce && !asksForRetry)) return ["failed"];
  if (outcome === "given back" || used.max < asked.attempts) return ["waiting"];
  return used.min < asked.attempts ? ["waiting", "failed"] : ["failed"];
}

function checkAtMostOnce(journal: Journal, task: Task, verdicts: Verdicts): void {
  const runs = task.runs.toSorted((one, other) => one.phase.from - other.phase.from);
  for (const [index, run] of runs.entries()) {
    const before = runs[index - 1];
    const since = { from: before?.phase.from ?? 0, until: run.from };
    const mayBegin =
      !before ||
      ["snooze", "retryAt", "again"].includes(before.end?.is ?? "") ||
      (isWorkflow(task) && (!isRescued(before.phase) || run.phase.isUndoing)) ||
      task.phases.some((each) => isEnd(each) && each.from > since.from && each.from < run.from);
    verdicts.expect("at most once: start", task.id, mayBegin, () => [
      `it has begun at ${timeText(since.from)}, and again at ${timeText(run.from)}`,
      hadFault(journal, "restore", since) && "restore",
    ]);
  }
}

/** Any live worker returns the tasks of a lost one, whatever happens to the others. */
function checkRescue(journal: Journal, phase: Phase, verdicts: Verdicts): void {
  const until = Math.min(phase.until, journal.endedAt);
  const wait = { from: phase.holder?.lease.until ?? until, until };
  if (wait.from > until || phase.runs.length === 0) return;
  const chances = chancesToRescue(journal, wait);
  const isInTime = longest(chances) <= RESCUE_MS;
  const hasDeadline = longest([wait]) <= RESCUE_MS || chances.some((it) => it.until === until);
  verdicts.expect("attempts: lost worker", phase.task.id, isInTime && hasDeadline, () => [
    `its worker was lost at ${timeText(wait.from)}, and had it until ${timeText(until)}`,
    isInTime && "slow store",
  ]);
}
