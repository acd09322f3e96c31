/**
 * The advice for a task that has failed because worker after worker was lost while running it, or a
 * step of it. A retry would crash further workers, so none is suggested.
 */
import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import { insideSteps } from "../../task/failure.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { listLostWorkers } from "../queues/worker-view.ts";
import type { AdvisedStep } from "./advised-step.ts";
import { type WhyReason, withRemedy, withStep } from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

const HOSTS_MAX = 3;

/** The next step for a failed task; `undefined` unless it may be crashing its workers. */
export async function crashStep(
  store: Store,
  { id, state, attempts }: StoredTask,
): Promise<AdvisedStep | undefined> {
  if (!state?.error || insideSteps(state.error).code !== "WORKER_LOST") return undefined;
  const workers = [state.worker, ...attempts.map(({ worker }) => worker)];
  const hasOwnLoss = state.reason === "worker-lost";
  const isOwn = (task: string) => `${task}/`.startsWith(`${id}/`);
  const lost = (await listLostWorkers(store)).filter(
    (each) => (hasOwnLoss && workers.includes(each.id)) || each.tasks.some(isOwn),
  );
  const hosts = [...new Set(lost.flatMap(({ host }) => host ?? []))];
  // The records of lost workers do not last as long as a failed task.
  if (hosts.length === 0) return TASK_STEPS.checkCrashes(id, "their hosts");
  const noun = hosts.length === 1 ? "host" : "hosts";
  return TASK_STEPS.checkCrashes(id, `${noun} ${firstFew(hosts, HOSTS_MAX)}`);
}

/** Replaces the retry in the reason of a failed task, if that may be crashing its workers. */
export async function withCrashAdvice(
  store: Store,
  task: StoredTask,
  reason: WhyReason,
): Promise<WhyReason> {
  const step = reason.code === "failed" && (await crashStep(store, task));
  return step ? withStep(withRemedy(reason, "etask workers lost"), step) : reason;
}
