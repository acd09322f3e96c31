import { byWhom } from "../../base/by-whom.ts";
import type { Clock } from "../../base/clock.ts";
import { ageText } from "../../base/duration.ts";
import type { Store } from "../../store/store.ts";
import { readWorkers } from "../../task/live-workers.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import type { TaskView } from "../../task/view.ts";
import { placeText } from "../../task/worker-name.ts";
import { because, type WhyReason } from "./reason.ts";
import { whyAtNode } from "./why-at-node.ts";

/** Which worker runs a task, whether it was told to stop, and what happens without its worker. */
export async function whyRunning(
  store: Store,
  clock: Clock,
  task: StoredTask,
  seen: TaskView,
): Promise<readonly WhyReason[]> {
  const { id, state, cancel } = task;
  const now = clock.now();
  const atNode = await whyAtNode(store, clock, task, seen);
  const workers = await readWorkers(store);
  const worker = workers.find((each) => each.id === state?.worker);
  const reasons: WhyReason[] = [];
  if (!worker) {
    const others = workers.some(({ concurrency }) => concurrency > 0);
    const verb =
      atNode.length > 0 ? ["takes it over", "take it over"] : ["puts it back", "put it back"];
    const next = others ? `another one ${verb[0]} within seconds` : `none is there to ${verb[1]}`;
    const remedy = others ? undefined : "etask worker --app FILE";
    reasons.push(
      because("worker-gone", `Its worker ${state?.worker} is gone, and ${next}`, remedy),
    );
  }
  if (cancel) {
    const leftMs = cancel.at + cancel.graceMs - now;
    const left = leftMs > 0 ? `has ${ageText(leftMs)} left for it` : "ends within seconds";
    const text = `It was told to stop ${ageText(now - cancel.at)} ago${byWhom(seen.cancel ?? {})}; it ${left}`;
    reasons.push(because("told-to-stop", text));
  }
  if (worker) {
    const since = state?.takenAt === undefined ? "" : ` for ${ageText(now - state.takenAt)}`;
    const where = `on ${placeText(worker)}`;
    const agent = seen.agent === undefined ? "" : `, at agent ${seen.agent}`;
    const text = `Attempt ${state?.attempt} runs${since} ${where}${agent}`;
    const look = state?.steps === 1 ? `etask tasks tree ${id}` : `etask tasks log ${id} --follow`;
    reasons.push(because("running", text, look));
  }
  return worker ? [...reasons, ...atNode] : [...atNode, ...reasons];
}
