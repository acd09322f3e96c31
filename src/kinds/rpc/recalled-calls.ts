/**
 * Routes a task with a running call back to its node, after a restore has lost the call's record.
 * The node lists such tasks under `recalls` in its key (`call-recovery.ts`), but needs a moment to
 * notice the loss.
 */
import { createHash } from "node:crypto";
import { within } from "../../base/async/within.ts";
import type { CallOptions } from "./call-options.ts";
import type { KnownAgent } from "./known-agent.ts";

/** How long agents get to notice a loss. They use the store at least once per lease. */
const NOTICE_MS = 10_000;
const RECALL_LENGTH = 11;

/** The short hash by which `recalls` lists a task. */
export function recallOf(task: string): string {
  return createHash("sha256").update(task).digest("base64url").slice(0, RECALL_LENGTH);
}

/** The agent that has a call of this task from before a loss, if the task has labels. */
export function recallingAgent(options: CallOptions): KnownAgent | undefined {
  const { directory, choice, context } = options;
  if (typeof choice === "string") return undefined;
  const agents = directory.find(choice).filter(({ record }) => record.recalls?.length);
  const recall = agents.length > 0 ? recallOf(context.id) : "";
  return agents.find(({ record }) => record.recalls?.includes(recall));
}

/**
 * After a loss, waits until the task's agent has a key, or for labels until one lists the task, or
 * until all have had the time for that. The task keeps its permits, because its method may be
 * running. Resolves to whether the records must be read again.
 */
export async function untilRecalled(options: CallOptions): Promise<boolean> {
  const { directory, choice, context } = options;
  const { calls, signal } = context;
  if (!calls) return false;
  const { clock } = directory.runtime;
  const leftMs = () => directory.lostAt + NOTICE_MS - clock.monotonic();
  if (leftMs() <= 0) return false;
  const isFound = () =>
    typeof choice === "string" ? directory.get(choice) : recallingAgent(options);
  const resume = calls.pauseTimeout();
  while (leftMs() > 0 && !signal.aborted && !isFound()) {
    await within(directory.changed, { ms: leftMs(), clock, signals: [signal] });
  }
  resume();
  signal.throwIfAborted();
  return true;
}
