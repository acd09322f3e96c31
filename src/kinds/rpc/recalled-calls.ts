/**
 * Sends a task back to the agent that is still running its method, after the store has lost writes,
 * as in a restore from a backup.
 *
 * Normally a worker finds a running call through the call's record in the store. If that record is
 * lost, the worker could start the method a second time on another node. So an agent that notices
 * the loss lists hashes of its tasks' ids in its own key, in the field `recalls`. This file is the
 * worker's side, which waits for those lists and searches them.
 */
import { createHash } from "node:crypto";
import { within } from "../../base/async/within.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import type { KnownAgent } from "./known-agent.ts";

/** How long agents get to notice lost writes. They use the store at least once per lease. */
const NOTICE_MS = 10_000;
const RECALL_LENGTH = 11;

/** The short hash by which `recalls` lists a task. */
export function recallOf(task: string): string {
  return createHash("sha256").update(task).digest("base64url").slice(0, RECALL_LENGTH);
}

/** For a task that chooses by labels, finds the agent whose `recalls` list it. */
export function recallingAgent(options: CallOptions): KnownAgent | undefined {
  const { directory, choice, context } = options;
  if (isByName(choice)) return undefined;
  const agents = directory.find(choice).filter(({ record }) => record.recalls?.length);
  const recall = agents.length > 0 ? recallOf(context.id) : "";
  return agents.find(({ record }) => record.recalls?.includes(recall));
}

/**
 * Waits for the task's agent if the store has recently lost writes (at `directory.lostAt`). The
 * wait ends when the named agent is registered, when an agent with the task's labels recalls the
 * task, or when agents have had `NOTICE_MS` to do so. The task keeps its permits meanwhile, because
 * its method may be running.
 *
 * Resolves to true if the loss was recent, so that the caller must read the call records again.
 */
export async function waitForAgentAfterLoss(options: CallOptions): Promise<boolean> {
  const { directory, choice, context } = options;
  const { calls, signal } = context;
  if (!calls) return false;
  const { clock } = directory.runtime;
  const leftMs = () => directory.lostAt + NOTICE_MS - clock.monotonic();
  if (leftMs() <= 0) return false;
  const isFound = () => (isByName(choice) ? directory.get(choice) : recallingAgent(options));
  const resume = calls.pauseTimeout();
  while (leftMs() > 0 && !signal.aborted && !isFound()) {
    await within(directory.changed, { ms: leftMs(), clock, signals: [signal] });
  }
  resume();
  signal.throwIfAborted();
  return true;
}
