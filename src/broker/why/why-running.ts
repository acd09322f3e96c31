/**
 * Explains for `why` a task whose state is `running`. Normally the answer says on which worker it
 * runs and for how long. Before that come a pending cancel, a missing encryption key, and the steps
 * that a workflow waits for.
 *
 * If the worker is "silent" (late in renewing its lease) or gone, the answer says what will become
 * of the task. A worker that has lost its lease may come back and "reclaim" its tasks.
 */

import { byWhom } from "../../base/text/by-whom.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { failureText } from "../../task/failure.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { summaryOf } from "../../task/read/summary.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../../task/read/view.ts";
import { hasBegunInLayer, hasSteps } from "../../task/records/current.ts";
import type { CancelRecord, FailingStep } from "../../task/records/records.ts";
import { readJournal } from "../../task/steps/step-record.ts";
import { isUnlisted } from "../moves/relist.ts";
import { isReclaimed } from "../moves/rescue-grace.ts";
import { stageOfStep } from "../space/stages.ts";
import { template } from "./changes.ts";
import { withLostAttempts } from "./lost-attempts.ts";
import { OPERATING_STEPS } from "./operating-steps.ts";
import { because, type RedactTask, type WhyReason, withDetails, withStep } from "./reason.ts";
import { expiryText, findSilent, type SilentWorker, silenceText } from "./silent-workers.ts";
import type { StepSearch } from "./step-search.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { whyAtNode } from "./why-at-node.ts";
import { whyNoSpace } from "./why-no-space.ts";
import { BLOCKED } from "./why-scheduled.ts";
import { whyChildren, whySteps, withChildren } from "./why-steps.ts";

/**
 * While a step waits for its database, it stores a new error at most this long after the end of its
 * backoff. If none has come by then, the stored error is out of date.
 */
const RENEWED_MS = 70_000;

/**
 * Finds a transactional step of a running workflow that waits because its database refuses it, and
 * returns that error. The workflow's other steps keep running meanwhile.
 */
export async function readRefusal(
  store: Store,
  now: number,
  { id, state }: StoredTask,
): Promise<Pick<FailingStep, "at" | "error"> | undefined> {
  if (state?.state !== "running" || !hasSteps(state)) return undefined;
  for (const { record } of (await readJournal(store, id)).steps.values()) {
    const { refusal, at, until = at } = record;
    if (refusal && now < until + RENEWED_MS) return { at, error: refusal };
  }
  return undefined;
}

/** The reasons for a running task, the most important first. */
export async function whyRunning(
  store: Store,
  now: number,
  task: StoredTask,
  redact: RedactTask,
  search: StepSearch,
): Promise<readonly WhyReason[]> {
  const refusal = await readRefusal(store, now, task);
  const redacted = redact({ ...viewOf(task), ...(refusal && { error: refusal.error }) });
  const { id, state, cancel } = task;
  const atNode = await whyAtNode(store, now, task, redacted);
  const workers = await readWorkers(store);
  const worker = workers.find((each) => each.id === state?.worker);
  const reasons: WhyReason[] = [];
  // A lost worker's tasks are recovered from its in-flight lists, and this task is on none.
  if (state && (await isUnlisted(store, id, state, task.stateRevision))) {
    const whose = worker ? "does not list it" : "is gone, and left no record of it";
    const text =
      `Its worker ${state.worker} ${whose}, as can happen after a failover. It stays running ` +
      "until the Beat's scan of all tasks reaches it, or the store is repaired";
    return [because("worker-gone", text, "etask store repair --dry-run"), ...atNode];
  }
  const silent = worker && (await findSilent(store, [worker.id]));
  if (silent) return [whyWorkerSilent(task, silent, atNode.length > 0), ...atNode];
  const wasReclaimed = !worker && state !== undefined && (await isReclaimed(store, state));
  const hasWorker = worker !== undefined || wasReclaimed;
  if (!hasWorker) reasons.push(whyWorkerGone(task, workers, atNode.length > 0));
  if (cancel) reasons.push(whyToldToStop(cancel, redacted, now, hasWorker));
  if (worker?.keyWaits?.tasks.includes(id)) {
    const text = "It cannot end, because its worker's codec keeps failing for its data";
    reasons.push(withStep(because("key-missing", text), TASK_STEPS.restoreKey()));
  }
  const noSpace = hasWorker ? await whyNoSpace(store, task) : [];
  reasons.push(...noSpace);
  const summary = summaryOf(task);
  if (hasWorker && refusal) {
    const text = `${BLOCKED}${redacted.error ? `: ${failureText(redacted.error)}` : ""}`;
    reasons.push(because("retry-later", text, `etask tasks tree ${id}`));
  } else if (hasWorker && summary.steps) {
    const reason = await whySteps(store, now, id, summary);
    const failed = summary.steps.failing ? ". Its last try failed" : "";
    const own = { ...reason, text: reason.text + failed };
    reasons.push(withChildren(own, task, await search.childrenOf(task)));
  } else if (hasWorker) {
    // A handler that waits in memory for a child task does not record that.
    const reason = whyChildren(task, await search.childrenOf(task));
    if (reason) reasons.push(reason);
  }
  if (hasWorker) {
    const since = state?.takenAt === undefined ? "" : ` for ${ageText(now - state.takenAt)}`;
    const activity = summary.steps ? "in progress" : "running";
    const where = worker
      ? `on ${locationText(worker)}`
      : `on worker ${state?.worker}, which lost its lease and has reclaimed it`;
    const agent = redacted.agent === undefined ? "" : `, on agent ${redacted.agent}`;
    const text = `Attempt ${state?.attempt} has been ${activity}${since} ${where}${agent}`;
    const show = hasSteps(state) ? (`etask tasks tree ${id}` as const) : undefined;
    const running = because("running", text, show ?? `etask tasks log ${id} --follow`);
    reasons.push(withLostAttempts(running, redacted));
    // No record shows that a handler waits before its first step.
    const stage = stageOfStep(state ?? {});
    if (noSpace.length === 0) reasons.push(...(await whyNoSpace(store, task, stage)));
  }
  return hasWorker ? [...reasons, ...atNode] : [...atNode, ...reasons];
}

function whyToldToStop(cancel: CancelRecord, redacted: TaskView, now: number, hasWorker: boolean) {
  const leftMs = cancel.at + cancel.graceMs - now;
  const end = hasWorker ? "will end within seconds" : "ends when it is released";
  const left = leftMs > 0 && hasWorker ? `has ${ageText(leftMs)} left to stop` : end;
  const asked = `It was asked to stop ${ageText(now - cancel.at)} ago`;
  return because("told-to-stop", `${asked}${byWhom(redacted.cancel ?? {})}; it ${left}`);
}

/** What becomes of a task whose worker no longer renews its lease. */
function whyWorkerSilent(task: StoredTask, worker: SilentWorker, isAtNode: boolean): WhyReason {
  const reason = because("worker-silent", `Its ${silenceText(worker)}`, "etask doctor");
  return withDetails(reason, [expiryText(worker, outcomeOfExpiry(task, isAtNode))]);
}

/** The state has `began` once work under `atMostOnce` has begun. */
function outcomeOfExpiry({ spec, state, cancel }: StoredTask, isAtNode: boolean): string {
  if (cancel) return "the task, which was asked to stop, is released";
  if (isAtNode) return "another worker can take the task over";
  if (state && hasBegunInLayer(spec, state)) return "the job, which must not run twice, fails";
  if (state?.began) return "the task, which has atMostOnce, fails with an unknown outcome";
  return "the task returns to its queue";
}

/** What becomes of a task whose worker has neither a lease nor reclaimed it. */
function whyWorkerGone(task: StoredTask, workers: readonly LiveWorker[], isAtNode: boolean) {
  const { spec, state } = task;
  const gone = `Its worker ${state?.worker} is gone`;
  const others = workers.some(({ concurrency }) => concurrency > 0);
  const remedy = others ? undefined : template("etask worker --app FILE");
  if (state?.began && !isAtNode) {
    const isJob = hasBegunInLayer(spec, state);
    const rule = isJob ? "It must not run twice" : "It has atMostOnce";
    const next = `${rule}, so it fails unless that worker is back within one lease`;
    return because("worker-gone", `${gone}. ${next}`, isJob ? undefined : remedy);
  }
  const verb = isAtNode ? "take it over" : "requeue it";
  const next = others
    ? `another worker will ${verb} within seconds`
    : `no other worker is running to ${verb}`;
  const text = `${gone}, and ${next}`;
  if (others || !spec.ownWorker) return because("worker-gone", text, remedy);
  const reason = because("worker-gone", text, "etask workers list");
  return { ...withStep(reason, OPERATING_STEPS.startOwnWorker()), needsOwnWorker: true as const };
}
