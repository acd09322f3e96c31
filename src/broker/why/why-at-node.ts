/**
 * Explains for `why` what has become of a task's call to an agent. The agent's node may be running
 * the method, may be rebooting because of it, or may have finished it. A method can outlast its
 * task, so this applies to ended tasks too; a result that arrives after the task's end is a "late
 * result".
 *
 * The source is the call's `Acceptance`, the record that an agent writes before it begins a method.
 */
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

/** Returns at most one reason. `seen` is the task as redacted for the reader. */
export async function whyAtNode(
  store: Store,
  now: number,
  task: StoredTask,
  seen: TaskView,
): Promise<readonly WhyReason[]> {
  const agentName = task.state?.agent ?? task.progress?.agent;
  const isRunning = task.state?.state === "running";
  if (agentName === undefined && !isRunning) {
    const text = "Its handler returned after the task had ended, so a retry would repeat its work";
    return seen.lateResult ? [because("late-result", text, `etask tasks get ${task.id}`)] : [];
  }
  const all = await listAcceptances(store, agentName);
  const call = all.find(({ id, record }) => id === task.id && record.end?.is !== "lost");
  // The name of the agent is hidden from readers who may not see the task's input.
  const name = seen.agent === undefined ? "its agent" : `agent ${seen.agent}`;
  if (call && (isRunning || !call.record.end)) {
    const permits = !isRunning && task.spec.limits ? "; the task keeps its permits meanwhile" : "";
    const remedy: Look = seen.agent === undefined ? LIST_AGENTS : `etask agents get ${seen.agent}`;
    return [because("at-node", `${await callText(store, now, call, name)}${permits}`, remedy)];
  }
  if (all.some((each) => each.id === task.id && isDown(each))) {
    const text = `Its method stopped ${name}, which counts as down until it is back or forgotten`;
    return [because("at-node", `${text}. ${downNodeAdvice(seen.agent ?? "NAME")}`, LIST_AGENTS)];
  }
  if (seen.lateResult) {
    const text = `Its method returned on ${name} after the task had ended`;
    return [because("late-result", text, `etask tasks get ${task.id}`)];
  }
  const entry =
    isRunning && agentName !== undefined ? await store.get(agentKey(agentName)) : undefined;
  // No call is recorded. That needs an explanation only if the agent does not record its calls.
  if (!entry || agentIn(entry)?.records) return [];
  const text = `It is running on ${name}, which does not record its calls: a deploy releases its permits`;
  return [because("at-node", text, LIST_AGENTS)];
}

const LIST_AGENTS = "etask agents list";

/** Describes an accepted call: it has finished, is running, or has rebooted its node. */
async function callText(
  store: Store,
  now: number,
  call: Acceptance,
  name: string,
): Promise<string> {
  const { agent, id, record } = call;
  if (record.end)
    return `Its method has finished on ${name}, but no worker has recorded the outcome yet`;
  const restart = await readRestart(store, agent, id);
  // An edition identifies one run of a task, so this ignores a reboot by an earlier run.
  if (restart?.edition !== record.edition) {
    return `Its method has been running on ${name} for ${ageText(now - record.at)}`;
  }
  const left = ageText(Math.max(0, restart.withinMs ?? restart.by - now));
  return `Its method stopped ${name}, which must be back within ${left}`;
}
