/**
 * Finds out from a task's records which agent, and so which node, the task belongs to. Views and
 * filters use this. Four fields can name the agent:
 *
 * - `spec.agent`: the one that the producer has chosen;
 * - `state.calls`: the one that the task waits for, by name or by labels;
 * - `progress.agent`: the one that runs the current attempt;
 * - `state.agent`: the one that had the last attempt.
 */

import type { AgentChoice } from "../keys/names.ts";
import { isFinal } from "../records/state.ts";
import type { SummedRecords } from "./summary.ts";

/**
 * The agent that a task runs on, is meant for, or has ended on, as far as its records say. The
 * agent of an earlier attempt does not count for an unfinished task, which may go to another one.
 */
export function agentOfTask(task: SummedRecords): string | undefined {
  const { spec, state } = task;
  if (state && isFinal(state.state)) return spec.agent ?? state.agent;
  if (state?.state === "scheduled" && typeof state.calls === "string") return state.calls;
  return agentRunning(task) ?? spec.agent;
}

/** The agent on which the running attempt of a task has started a method. */
export function agentRunning({ state, progress }: SummedRecords): string | undefined {
  const isCurrent = state?.state === "running" && progress?.attempt === state.attempt;
  return isCurrent ? progress.agent : undefined;
}

/** The fields of a view that name its node; none for a task that calls no agent. */
export function nodeFieldsOf(task: SummedRecords): { node?: string; waitsForNode?: AgentChoice } {
  const calls = task.state?.state === "scheduled" ? task.state.calls : undefined;
  const waitsForNode = typeof calls === "object" ? awaitedBy(calls.labels) : calls;
  const node = typeof waitsForNode === "string" ? waitsForNode : agentOfTask(task);
  return { ...(node && { node }), ...(waitsForNode && { waitsForNode }) };
}

/**
 * Turns a stored selector (`task/nodes/node-selector.ts`) into what users see. Besides the user's
 * labels it has internal conditions, which begin with `@`. Two of them tie the task to one node:
 * `@only`, and `@after`, the node of an earlier call that must end first.
 */
function awaitedBy(selector: Readonly<Record<string, string>>): AgentChoice {
  const labels = Object.entries(selector).filter(([name]) => !name.startsWith("@"));
  return selector["@after"] ?? selector["@only"] ?? { labels: Object.fromEntries(labels) };
}
