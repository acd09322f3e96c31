import { byWhom } from "../../base/text/by-whom.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { failureText } from "../../task/failure.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { summaryOf } from "../../task/read/summary.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { FailingStep } from "../../task/records/records.ts";
import { readJournal } from "../../task/steps/step-record.ts";
import { isUnlisted } from "../moves/relist.ts";
import { isReclaimed } from "../moves/rescue-grace.ts";
import { type Look, template } from "./changes.ts";
import { because, type See, type WhyReason, withDetails } from "./reason.ts";
import { expiryText, findSilent, type SilentWorker, silenceText } from "./silent-workers.ts";
import { whyAtNode } from "./why-at-node.ts";
import { BLOCKED, whySteps } from "./why-scheduled.ts";

/** A step that still waits has recorded a new refusal within this time after its pause. */
const RENEWED_MS = 70_000;

/** The database error that a transactional step waits out, while other steps keep running. */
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

/** Which worker runs a task, whether it was told to stop, and what happens without its worker. */
export async function whyRunning(
  store: Store,
  now: number,
  task: StoredTask,
  see: See,
): Promise<readonly WhyReason[]> {
  const refusal = await readRefusal(store, now, task);
  const seen = see({ ...viewOf(task), ...(refusal && { error: refusal.error }) });
  const { id, state, cancel } = task;
  const atNode = await whyAtNode(store, now, task, seen);
  const workers = await readWorkers(store);
  const worker = workers.find((each) => each.id === state?.worker);
  const reasons: WhyReason[] = [];
  if (state && (await isUnlisted(store, id, state, task.stateRevision))) {
    const whose = worker ? "does not list it" : "is gone, and left no record of it";
    const text =
      `Its worker ${state.worker} ${whose}, as can happen after a failover. It stays running ` +
      "until the Beat's scan of all tasks reaches it, or the store is repaired";
    return [because("worker-gone", text, "etask store repair --dry-run"), ...atNode];
  }
  const silent = worker && (await findSilent(store, [worker.id]));
  if (silent) return [whyWorkerSilent(task, silent, atNode.length > 0), ...atNode];
  const isKept = !worker && state !== undefined && (await isReclaimed(store, state));
  const isHandled = worker !== undefined || isKept;
  if (!isHandled) reasons.push(whyWorkerGone(task, workers, atNode.length > 0));
  if (cancel) {
    const leftMs = cancel.at + cancel.graceMs - now;
    const end = isHandled ? "will end within seconds" : "ends when it is released";
    const left = leftMs > 0 && isHandled ? `has ${ageText(leftMs)} left to stop` : end;
    const text =
      `It was asked to stop ${ageText(now - cancel.at)} ago${byWhom(seen.cancel ?? {})}; it ` +
      `${left}`;
    reasons.push(because("told-to-stop", text));
  }
  if (worker?.keyWaits?.tasks.includes(id)) {
    const text =
      "It cannot end, because its worker's codec keeps failing for its data. Restore the key, or " +
      "cancel the task if the key is gone for good";
    reasons.push(because("key-missing", text));
  }
  const summary = summaryOf(task);
  if (isHandled && refusal) {
    const text = `${BLOCKED}${seen.error ? `: ${failureText(seen.error)}` : ""}`;
    reasons.push(because("retry-later", text, `etask tasks tree ${id}`));
  } else if (isHandled && summary.steps) {
    const reason = await whySteps(store, now, id, summary);
    const failed = summary.steps.failing ? ". Its last try failed" : "";
    reasons.push({ ...reason, text: reason.text + failed });
  }
  if (isHandled) {
    const since = state?.takenAt === undefined ? "" : ` for ${ageText(now - state.takenAt)}`;
    const where = worker
      ? `on ${locationText(worker)}`
      : `on worker ${state?.worker}, which lost its lease and has reclaimed it`;
    const agent = seen.agent === undefined ? "" : `, on agent ${seen.agent}`;
    const text = `Attempt ${state?.attempt} has been running${since} ${where}${agent}`;
    const look: Look = hasSteps(state)
      ? `etask tasks tree ${id}`
      : `etask tasks log ${id} --follow`;
    reasons.push(because("running", text, look));
  }
  return isHandled ? [...reasons, ...atNode] : [...atNode, ...reasons];
}

/** What becomes of a task whose worker no longer renews its lease. */
function whyWorkerSilent(task: StoredTask, worker: SilentWorker, isAtNode: boolean): WhyReason {
  const reason = because("worker-silent", `Its ${silenceText(worker)}`, "etask doctor");
  return withDetails(reason, [expiryText(worker, outcomeOfExpiry(task, isAtNode))]);
}

function outcomeOfExpiry({ state, cancel }: StoredTask, isAtNode: boolean): string {
  if (cancel) return "the task, which was asked to stop, is released";
  if (isAtNode) return "another worker can take the task over";
  if (state?.began) return "the task, which has atMostOnce, fails with an unknown outcome";
  return "the task returns to its queue";
}

/** What becomes of a task whose worker has neither a lease nor reclaimed it. */
function whyWorkerGone(
  { state }: StoredTask,
  workers: readonly LiveWorker[],
  isAtNode: boolean,
): WhyReason {
  const gone = `Its worker ${state?.worker} is gone`;
  const others = workers.some(({ concurrency }) => concurrency > 0);
  const remedy = others ? undefined : template("etask worker --app FILE");
  if (state?.began && !isAtNode) {
    const next = "It has atMostOnce, so it fails unless that worker is back within one lease";
    return because("worker-gone", `${gone}. ${next}`, remedy);
  }
  const verb = isAtNode ? "take it over" : "requeue it";
  const next = others
    ? `another worker will ${verb} within seconds`
    : `no other worker is running to ${verb}`;
  return because("worker-gone", `${gone}, and ${next}`, remedy);
}
