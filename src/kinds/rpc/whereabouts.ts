/**
 * Finds out what happened to an agent whose call was interrupted, or whose key has gone.
 *
 * The agent is asked for its state until something is certain: its own answer, the answer or the
 * key of a restarted agent (its next *life*), or a host that reports that nobody listens there any
 * more. A silent host may be cut off. It gets its lease's time while its key exists, and
 * {@link SILENT_MS} once that is gone.
 */
import type { ServiceError } from "@grpc/grpc-js";
import { untilOver, within } from "../../base/async/within.ts";
import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { AgentDirectory } from "./agent-directory.ts";
import { errorTextOf } from "./grpc-client.ts";
import type { KnownAgent } from "./known-agent.ts";

const PROBE_MS = 1_000;
const PROBE_PAUSE_MS = 200;
/** Servers notice late that a lease has expired. */
const EXPIRY_LATE_MS = 2_000;
/** How long an agent without a key may be cut off. */
const SILENT_MS = 20_000;
/** How long to wait for the agent's next life, to tell a restart from its end. */
const NEXT_LIFE_MS = 500;

/** `"unknown"` if it has a key but does not answer, or the attempt has to stop. */
export type Whereabouts = "alive" | "restarted" | "gone" | "unknown";

/**
 * Finds out the state of an agent. If its end is `expected`, it is gone as soon as it does not
 * answer.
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
    if (agent.gone.aborted) {
      const isRefused = health !== undefined && REFUSED.test(errorTextOf(health));
      if (isRefused || silentMs > SILENT_MS) {
        const next = await nextLife(agent, directory);
        if (next !== agent) return next ? "restarted" : "gone";
      }
    } else if (silentMs > agent.record.ttlMs + EXPIRY_LATE_MS) return "unknown";
    await untilOver({ ms: PROBE_PAUSE_MS, clock, signals: [signal] });
  }
  return "unknown";
}

const REFUSED = /ECONNREFUSED/;

async function nextLife(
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
