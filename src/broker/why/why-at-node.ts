import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { agentKey } from "../../task/keys/keyspace.ts";
import { type Acceptance, isDown, listAcceptances } from "../../task/nodes/acceptances.ts";
import { downNodeAdvice } from "../../task/nodes/node-permits.ts";
import { agentIn, readRestart } from "../../task/read/live-agents.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import type { Look } from "./changes.ts";
import { because, type WhyReason } from "./reason.ts";

/**
 * What a node does with a task: it runs the method, reboots, or has stored the end. Also for a task
 * that has ended before its method did.
 */
export async function whyAtNode(
  store: Store,
  now: number,
  task: StoredTask,
  seen: TaskView,
): Promise<readonly WhyReason[]> {
  const named = task.state?.agent ?? task.progress?.agent;
  const isRunning = task.state?.state === "running";
  if (named === undefined && !isRunning) {
    const text = "Its handler returned after the task had ended, so a retry would repeat its work";
    return seen.lateResult ? [because("late-result", text, `etask tasks get ${task.id}`)] : [];
  }
  const all = await listAcceptances(store, named);
  const call = all.find(({ id, record }) => id === task.id && record.end?.is !== "lost");
  // The name of the agent is hidden from readers who may not see the task's input.
  const name = seen.agent === undefined ? "its agent" : `agent ${seen.agent}`;
  if (call && (isRunning || !call.record.end)) {
    const permits = !isRunning && task.spec.limits ? "; the task keeps its permits meanwhile" : "";
    const remedy: Look = seen.agent === undefined ? REMEDY : `etask agents get ${seen.agent}`;
    return [because("at-node", `${await textOf(store, now, call, name)}${permits}`, remedy)];
  }
  if (all.some((each) => each.id === task.id && isDown(each))) {
    const text = `Its method stopped ${name}, which counts as down until it is back or forgotten`;
    return [because("at-node", `${text}. ${downNodeAdvice(seen.agent ?? "NAME")}`, REMEDY)];
  }
  if (seen.lateResult) {
    const text = `Its method returned on ${name} after the task had ended`;
    return [because("late-result", text, `etask tasks get ${task.id}`)];
  }
  const entry = isRunning && named !== undefined ? await store.get(agentKey(named)) : undefined;
  if (!entry || agentIn(entry)?.records) return [];
  const text = `It is running on ${name}, which does not record its calls: a deploy releases its permits`;
  return [because("at-node", text, REMEDY)];
}

const REMEDY = "etask agents list";

async function textOf(store: Store, now: number, call: Acceptance, name: string): Promise<string> {
  const { agent, id, record } = call;
  if (record.end)
    return `Its method has finished on ${name}, but no worker has recorded the outcome yet`;
  const restart = await readRestart(store, agent, id);
  if (restart?.edition !== record.edition) {
    return `Its method has been running on ${name} for ${ageText(now - record.at)}`;
  }
  const left = ageText(Math.max(0, restart.withinMs ?? restart.by - now));
  return `Its method stopped ${name}, which must be back within ${left}`;
}
