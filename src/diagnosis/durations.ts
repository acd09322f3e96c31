/**
 * A health check for tasks that take too long, even if nothing waits behind them.
 *
 * It samples running, scheduled and waiting tasks, and computes each task's `Allowance`: the time
 * (`until`) after which it counts as late, and a `code` for the way in which it is late. Late tasks
 * are grouped by type and code, and each group becomes a warning.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { ageText } from "../base/time/duration.ts";
import { cancelAdvice, hangAdvice } from "../broker/why/cancel-advice.ts";
import { aboutGroup, withoutStep, withRemedy } from "../broker/why/reason.ts";
import { SLOW_TASK_RULES } from "../broker/why/rules.ts";
import type { ProblemStatement } from "../broker/why/statement.ts";
import { type Allowance, allowanceOf } from "../broker/why/too-long.ts";
import { reasonsOf } from "../broker/why/why.ts";
import type { HeldWork } from "../broker/why/why-queue.ts";
import { sampleSize } from "../store/sampling.ts";
import { readPublished } from "../task/enqueue/published-definition.ts";
import { followedTasks } from "../task/read/followed.ts";
import { sampleScheduled } from "../task/read/scheduled-sample.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { readTimesByType } from "../task/read/usual-times.ts";
import { viewOf } from "../task/read/view.ts";
import {
  advise,
  type CheckContext,
  countedWithVerb,
  type Finding,
  INTERNAL,
  warning,
} from "./finding.ts";
import { checkHeldCalls } from "./held-calls.ts";
import { readExisting, readWithinBudget } from "./light-reads.ts";
import { adviceOfReason } from "./reason-advice.ts";
import { sampleRunning } from "./running-sample.ts";
import { explainSignalWait } from "./signal-waits.ts";
import { slowdowns } from "./slowdowns.ts";
import { locationTraits, type Trait } from "./traits.ts";
import { checkUnknownTypes } from "./unknown-types.ts";

/** Most scheduled tasks to read, and most waiting ones. `small` is for the periodic check. */
const READS_MAX = { full: 200, small: 40 };
/** Scheduled tasks in each page of their sample. */
const PAGE = { full: 200, small: 20 };
/** A task that has run for less than the shortest allowed `warnAfter` cannot be late. */
const WARN_AFTER_MS_MIN = 1_000;

type LateTask = Allowance & { readonly task: StoredTask };

/** At most one finding for each task type and way of being late, and the tasks that were read. */
export async function checkDurations(
  context: CheckContext,
  work: HeldWork,
): Promise<{ readonly findings: Finding[]; readonly tasks: readonly StoredTask[] }> {
  const { store, now } = context;
  const [timesByType, { due, more }] = await Promise.all([
    context.times ?? readTimesByType(store, now),
    sampleScheduled(store, now, sampleSize(store, PAGE)),
  ]);
  const readsMax = sampleSize(store, READS_MAX);
  const live = new Set(work.workers.map(({ id }) => id));
  const running = work.running.tasks
    .filter(({ worker, takenAt }) => live.has(worker) && now - Number(takenAt) >= WARN_AFTER_MS_MIN)
    .sort((a, b) => Number(a.takenAt) - Number(b.takenAt));
  // An index entry that includes the task's spec is a delayed task that has never run. Skip it.
  const maybeStarted = due.filter(({ spec }) => !spec);
  const queueHeads = work.queues.flatMap(({ held }) => held.map(({ first }) => ({ id: first })));
  const idsOf = (list: readonly { id: string }[]) => list.slice(0, readsMax).map(({ id }) => id);
  const readScheduled = more ? readWithinBudget : readExisting;
  const [ofRunning, scheduled, heads] = await Promise.all([
    sampleRunning(context, running, timesByType),
    readScheduled(store, idsOf(maybeStarted)),
    readExisting(store, idsOf(queueHeads)),
  ]);
  // The periodic check also rereads the example tasks of its earlier findings.
  const followed = followedTasks(store).filter(({ state }) => state?.state !== "running");
  const read = [...ofRunning.read, ...scheduled, ...heads, ...followed];
  const tasks = [...new Map(read.map((task) => [task.id, task])).values()];
  const late = tasks
    .flatMap((task) => {
      const allowance = allowanceOf(task, timesByType);
      return allowance && allowance.until <= now ? { ...allowance, task } : [];
    })
    .sort((a, b) => a.since - b.since);
  // Whether unread tasks may be late in the same way, so that the count is a lower bound.
  const isSampled = ({ code }: LateTask) =>
    code === "running"
      ? ofRunning.more || !work.running.complete
      : more || (code === "late" && queueHeads.length > 0);
  const groups = [...Map.groupBy(late, ({ code, task }) => `${code} ${task.spec.name}`).values()];
  const found = await mapConcurrent(groups, (lateTasks) =>
    lateFinding(context, lateTasks, lateTasks.some(isSampled)),
  );
  const unknown = await checkUnknownTypes(context, work.workers, { due, more }, tasks);
  const held = await checkHeldCalls(context, [...tasks, ...ofRunning.inTime], work.running.tasks);
  const slower = await mapConcurrent(slowdowns(timesByType, now), async (finding) => {
    // The speed of a third party is not the application's problem.
    const definition = await readPublished(store, finding.subject?.name ?? "");
    return definition?.thirdParty ? undefined : finding;
  });
  const findings = [...found, ...held, ...unknown, ...slower];
  return { findings: findings.filter((finding) => finding !== undefined), tasks };
}

/** The warning for one group of late tasks, oldest first. `more` means that there may be others. */
async function lateFinding(
  { store, now, see }: CheckContext,
  lateTasks: readonly LateTask[],
  more: boolean,
): Promise<Finding | undefined> {
  if (!lateTasks[0]) return undefined;
  const { code, task, since, basis } = lateTasks[0];
  const { id, spec } = task;
  const [reason] = await reasonsOf(store, now, task, see);
  // The finding about the store covers a task that waits for space, and a cancel would not help.
  if (!reason || reason.code === "no-space") return undefined;
  const rule = SLOW_TASK_RULES[code];
  const isSilent = reason.code === "worker-silent";
  const adviceFor = code === "running" ? hangAdvice : cancelAdvice;
  const stuck = rule.cancels && !isSilent ? await adviceFor(store, task) : undefined;
  const isSeveral = lateTasks.length > 1;
  const oldest = `${isSeveral ? "the oldest " : ""}for ${ageText(now - since)}`;
  const tasksAre = countedWithVerb(lateTasks.length, `${spec.name} task`);
  const wait =
    code === "running"
      ? undefined
      : await explainSignalWait(
          store,
          lateTasks.map(({ task }) => task),
        );
  const obstacle = reason.cause ?? aboutGroup(lateTasks.length, reason.headline ?? reason.text);
  const cause = wait?.cause ?? (code === "late" ? obstacle : undefined);
  const statement: ProblemStatement = {
    headline: `${more ? "at least " : ""}${tasksAre} ${rule.says}, ${oldest}`,
    ...(cause && { cause }),
    details: [
      basis,
      ...(spec.unique === undefined ? [] : ["Calls with the same unique key start no new task"]),
      // "It is running" becomes "Task t1 is running". Any other text follows "Task t1: ".
      withoutStep(reason).text.replace(/^(It )?/, (it) => `Task ${id}${it ? "" : ":"} `),
      ...(stuck?.cautions.slice(0, -1) ?? []),
    ],
    subject: { kind: "type", name: spec.name, count: lateTasks.length },
  };
  const defaultRemedy = reason.remedy ? reason : (`etask tasks why ${id}` as const);
  const advisedReason = withRemedy(reason, stuck?.remedy ?? defaultRemedy);
  const usualStep = isSilent ? undefined : rule.step?.(stuck?.cautions.at(-1), !spec.ownWorker);
  const step = stuck?.instead ?? usualStep;
  const ownAdvice = stuck ? advise(step, advisedReason) : adviceOfReason(advisedReason, step);
  const runningTasks = code === "running" ? lateTasks : [];
  const explains = runningTasks.map((each): Trait[] => [`stalled behind ${each.task.id}`]);
  // A wait for a signal or a snooze does not end when other tasks of its type move again.
  const traits = code === "late" || code === "running" ? locationTraits(viewOf(task)) : [];
  return {
    ...warning(rule.code, statement, wait?.advice ?? ownAdvice),
    key: `${rule.code} ${spec.name}`,
    since: new Date(since),
    task: id,
    queue: viewOf(task).queue,
    reason: advisedReason,
    [INTERNAL]: { traits, explains, ...(spec.labelField && { hasLabel: true }) },
  };
}
