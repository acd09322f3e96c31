/**
 * Explains for `why` what has become of a task's call to an agent, from the record that an agent
 * writes before it begins a method (`Acceptance`). A method can outlast its task, so this applies
 * to ended tasks too. A result that arrives after the task's end is a "late result".
 */
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { agentKey } from "../../task/keys/keyspace.ts";
import { type Acceptance, hasLeftNodeDown, listAcceptances } from "../../task/nodes/acceptances.ts";
import { downNodeAdvice } from "../../task/nodes/node-permits.ts";
import { agentIn, readRestart } from "../../task/read/live-agents.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { readAwaitedCalls } from "../nodes/calls.ts";
import { because, type WhyReason } from "./reason.ts";

const LIST_AGENTS = "etask agents list";

/** Returns at most one reason. The view is redacted, and may lack the agent's name. */
export async function whyAtNode(
  store: Store,
  now: number,
  { id, spec, state, progress }: StoredTask,
  { agent: shownAgent, lateResult }: TaskView,
): Promise<readonly WhyReason[]> {
  const agent = state?.agent ?? progress?.agent;
  const isRunning = state?.state === "running";
  const hasEndedWithoutAgent = agent === undefined && !isRunning;
  if (hasEndedWithoutAgent) {
    const text = "Its handler returned after the task had ended, so a retry would repeat its work";
    return lateResult ? [because("late-result", text, `etask tasks get ${id}`)] : [];
  }
  const calls = (await listAcceptances(store, agent)).filter((call) => call.id === id);
  const name = shownAgent === undefined ? "its agent" : `agent ${shownAgent}`;
  const call = calls.find(({ record }) => record.end?.is !== "lost");
  // A call is open until its method has ended, and a worker has ended the task too.
  const isCallOpen = call && (isRunning || !call.record.end);
  const show = shownAgent === undefined ? LIST_AGENTS : (`etask agents get ${shownAgent}` as const);
  const awaited = isRunning ? await readAwaitedCalls(store, call?.agent ?? agent, id) : [];
  if (awaited.length > 0) {
    const tasks = firstFew(awaited.map((each) => `${each.name ?? "a call"} (task ${each.id})`));
    return [because("at-node", `Its method waits for ${tasks} before it stops ${name}`, show)];
  }
  if (isCallOpen) {
    const permits = !isRunning && spec.limits ? "; the task keeps its permits meanwhile" : "";
    const text = `${await callText(store, now, call, name)}${permits}`;
    return [because("at-node", text, show)];
  }
  const hasMissedReboot = calls.some(hasLeftNodeDown);
  if (hasMissedReboot) {
    const text = `Its method stopped ${name}, which counts as down until it is back or forgotten`;
    return [because("at-node", `${text}. ${downNodeAdvice(shownAgent ?? "NAME")}`, LIST_AGENTS)];
  }
  if (lateResult) {
    const text = `Its method returned on ${name} after the task had ended`;
    return [because("late-result", text, `etask tasks get ${id}`)];
  }
  // No call is recorded. That needs an explanation only if a live agent runs it without a record.
  if (!isRunning || agent === undefined) return [];
  const entry = await store.get(agentKey(agent));
  const recordsCalls = entry && agentIn(entry)?.records;
  if (!entry || recordsCalls) return [];
  const text = `It is running on ${name}, which does not record its calls: a deploy releases its permits`;
  return [because("at-node", text, LIST_AGENTS)];
}

/** Describes an accepted call: it has finished, is running, or has rebooted its node. */
async function callText(store: Store, now: number, call: Acceptance, name: string) {
  const { agent, id, record } = call;
  if (record.end)
    return `Its method has finished on ${name}, but no worker has recorded the outcome yet`;
  const restart = await readRestart(store, agent, id);
  // An edition identifies one run of a task, so this ignores a reboot by an earlier run.
  if (restart?.edition !== record.edition) {
    return `Its method has been running on ${name} for ${ageText(now - record.at)}`;
  }
  // The agent stores a duration, which the first worker or Beat to read it turns into a time.
  const leftMs = restart.withinMs ?? restart.by - now;
  return `Its method stopped ${name}, which must be back within ${ageText(Math.max(0, leftMs))}`;
}
