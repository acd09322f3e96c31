import { byWhom } from "../../base/text/by-whom.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { placeText } from "../../task/keys/worker-name.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { summaryOf } from "../../task/read/summary.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { because, type WhyReason } from "./reason.ts";
import { whyAtNode } from "./why-at-node.ts";
import { whySteps } from "./why-scheduled.ts";

/** Which worker runs a task, whether it was told to stop, and what happens without its worker. */
export async function whyRunning(
  store: Store,
  now: number,
  task: StoredTask,
  seen: TaskView,
): Promise<readonly WhyReason[]> {
  const { id, state, cancel } = task;
  const atNode = await whyAtNode(store, now, task, seen);
  const workers = await readWorkers(store);
  const worker = workers.find((each) => each.id === state?.worker);
  const reasons: WhyReason[] = [];
  if (!worker) {
    const others = workers.some(({ concurrency }) => concurrency > 0);
    const verb =
      atNode.length > 0 ? ["will take it over", "take it over"] : ["will requeue it", "requeue it"];
    const next = others
      ? `another worker ${verb[0]} within seconds`
      : `no other worker is running to ${verb[1]}`;
    const remedy = others ? undefined : "etask worker --app FILE";
    reasons.push(
      because("worker-gone", `Its worker ${state?.worker} is gone, and ${next}`, remedy),
    );
  }
  if (cancel) {
    const leftMs = cancel.at + cancel.graceMs - now;
    const left = leftMs > 0 ? `has ${ageText(leftMs)} left to stop` : "will end within seconds";
    const text =
      `It was asked to stop ${ageText(now - cancel.at)} ago${byWhom(seen.cancel ?? {})}; it ` +
      `${left}`;
    reasons.push(because("told-to-stop", text));
  }
  const summary = summaryOf(task);
  if (worker && summary.steps) {
    const reason = await whySteps(store, now, id, summary);
    const failed = summary.steps.failing ? ". Its last try failed" : "";
    reasons.push({ ...reason, text: reason.text + failed });
  }
  if (worker) {
    const since = state?.takenAt === undefined ? "" : ` for ${ageText(now - state.takenAt)}`;
    const where = `on ${placeText(worker)}`;
    const agent = seen.agent === undefined ? "" : `, on agent ${seen.agent}`;
    const text = `Attempt ${state?.attempt} has been running${since} ${where}${agent}`;
    const look = state?.steps === 1 ? `etask tasks tree ${id}` : `etask tasks log ${id} --follow`;
    reasons.push(because("running", text, look));
  }
  return worker ? [...reasons, ...atNode] : [...atNode, ...reasons];
}
