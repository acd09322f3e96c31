/**
 * Lets a worker find out what happened to an agent after a call was interrupted, or after the
 * agent's key disappeared from the store. The worker repeats health checks until it can tell:
 *
 * - `"alive"`: the agent answers with the same incarnation, the random id that a restart changes.
 * - `"restarted"`: another incarnation answers, or has registered under the agent's name.
 * - `"gone"`: the key is gone, and the host refuses connections or is silent for {@link SILENT_MS}.
 * - `"unknown"`: the key still exists, but the agent has been silent for longer than its lease.
 *
 * Silence alone proves little, because the agent may only be cut off from this worker.
 */
import type { ServiceError } from "@grpc/grpc-js";
import { untilOver, within } from "../../base/async/within.ts";
import type { CallOptions } from "./call-options.ts";
import { errorTextOf } from "./grpc-client.ts";
import type { KnownAgent } from "./known-agent.ts";

const PROBE_MS = 1_000;
const PROBE_PAUSE_MS = 200;
/** Extra time to wait for the key to disappear, because stores notice an expired lease late. */
const EXPIRY_LATE_MS = 2_000;
/** How long an agent without a key may be cut off. */
const SILENT_MS = 20_000;
/** How long to wait for the agent to register again, to tell a restart from a final exit. */
const REGISTRATION_MS = 500;

/** It is also `"unknown"` if the attempt has to stop. */
export type AgentStatus = "alive" | "restarted" | "gone" | "unknown";

/** Finds out the status of an agent. If it `isRebooting`, one unanswered check means `"gone"`. */
export async function askAgentStatus(
  { directory, tls }: CallOptions,
  agent: KnownAgent,
  signal: AbortSignal,
  isRebooting: boolean,
): Promise<AgentStatus> {
  const { clock } = directory.runtime;
  const begunAt = clock.monotonic();
  while (!signal.aborted) {
    agent.noteUnresponsive();
    if (agent.isReplaced) return "restarted";
    const asked = agent.connection(tls).health(clock, PROBE_MS);
    const answer = asked.catch((error: ServiceError) => error);
    const health = await within(answer, { signals: [signal] });
    if (health && "incarnation" in health) {
      const isSameRun = health.incarnation === agent.record.incarnation;
      agent.health = isSameRun ? "responsive" : "ended";
      return isSameRun ? "alive" : "restarted";
    }
    if (isRebooting) return "gone";
    const silentMs = clock.monotonic() - begunAt;
    if (!agent.hasKey) {
      const isRefused = health !== undefined && REFUSED.test(errorTextOf(health));
      if (isRefused || silentMs > SILENT_MS) {
        const next = await directory.waitFor(() => directory.get(agent.name), REGISTRATION_MS);
        // If the same incarnation has registered again, keep checking.
        if (next !== agent) return next ? "restarted" : "gone";
      }
    } else if (silentMs > agent.record.ttlMs + EXPIRY_LATE_MS) return "unknown";
    await untilOver({ ms: PROBE_PAUSE_MS, clock, signals: [signal] });
  }
  return "unknown";
}

const REFUSED = /ECONNREFUSED/;
