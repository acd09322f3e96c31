import type { StoredTask } from "../read/task-reader.ts";
import { isFinal } from "../records/state.ts";

/**
 * The agent that a task runs on, is meant for, or has ended on, as far as its records say. The
 * agent of an earlier attempt does not count for an unfinished task, which may go to another one.
 */
export function agentOfTask(task: StoredTask): string | undefined {
  const { spec, state } = task;
  if (state && isFinal(state.state)) return spec.agent ?? state.agent;
  if (state?.state === "scheduled" && typeof state.calls === "string") return state.calls;
  return agentRunning(task) ?? spec.agent;
}

/** The agent on which the running attempt of a task has started a method. */
export function agentRunning({ state, progress }: StoredTask): string | undefined {
  const isCurrent = state?.state === "running" && progress?.attempt === state.attempt;
  return isCurrent ? progress.agent : undefined;
}
