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
import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { AgentDirectory } from "./agent-directory.ts";
import { errorTextOf } from "./grpc-client.ts";
import type { KnownAgent } from "./known-agent.ts";

const PROBE_MS = 1_000;
const PROBE_PAUSE_MS = 200;
/** Extra time to wait for the key to disappear, because stores notice an expired lease late. */
const EXPIRY_LATE_MS = 2_000;
/** How long an agent without a key may be cut off. */
const SILENT_MS = 20_000;
/** How long to wait for the agent to register again, to tell a restart from a final exit. */
const NEXT_LIFE_MS = 500;

/** `"unknown"` if it has a key but does not answer, or the attempt has to stop. */
export type Whereabouts = "alive" | "restarted" | "gone" | "unknown";

/**
 * Finds out the state of an agent. `expected` says that the agent is expected to end, in which case
 * the first unanswered health check means `"gone"`.
 */
export async function whereabouts(
  { directory, tls }: { readonly directory: AgentDirectory; readonly tls: TlsFiles | undefined },
  agent: KnownAgent,
  signal: AbortSignal,
  expected: boolean,
): Promise<Whereabouts> {
  const { clock } = directory.runtime;
  const begunAt = clock.monotonic();
  while (!signal.aborted) {
    if (agent.trust !== "lost") agent.trust = "suspect";
    if (agent.replaced) return "restarted";
    const asked = agent.connection(tls).health(clock, PROBE_MS);
    const answer = asked.catch((error: ServiceError) => error);
    const health = await within(answer, { signals: [signal] });
    if (health && "incarnation" in health) {
      const isSameLife = health.incarnation === agent.record.incarnation;
      agent.trust = isSameLife ? "trusted" : "lost";
      return isSameLife ? "alive" : "restarted";
    }
    if (expected) return "gone";
    const silentMs = clock.monotonic() - begunAt;
    // The signal `gone` aborts when the agent's key disappears.
    if (agent.gone.aborted) {
      const isRefused = health !== undefined && REFUSED.test(errorTextOf(health));
      if (isRefused || silentMs > SILENT_MS) {
        const next = await awaitRegistration(agent, directory);
        // If the same incarnation has registered again, keep checking.
        if (next !== agent) return next ? "restarted" : "gone";
      }
    } else if (silentMs > agent.record.ttlMs + EXPIRY_LATE_MS) return "unknown";
    await untilOver({ ms: PROBE_PAUSE_MS, clock, signals: [signal] });
  }
  return "unknown";
}

const REFUSED = /ECONNREFUSED/;

/** Waits briefly for an agent with this name to be registered, and returns that agent. */
async function awaitRegistration(
  agent: KnownAgent,
  directory: AgentDirectory,
): Promise<KnownAgent | undefined> {
  const { clock } = directory.runtime;
  const until = clock.monotonic() + NEXT_LIFE_MS;
  for (;;) {
    const found = directory.get(agent.name);
    const ms = until - clock.monotonic();
    if (found || ms <= 0) return found;
    await within(directory.changed, { ms, clock });
  }
}
