/** Lists the live agents of a store, from the records that they publish there. */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { readTls, type TlsFiles, type TlsOptions } from "../../base/security/tls-files.ts";
import { systemClock } from "../../base/time/clock.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { type AgentRecord, listLiveAgents } from "../../task/read/live-agents.ts";
import { AgentConnection } from "./agent-connection.ts";

/** The published data of a live agent. */
export interface AgentFacts {
  readonly name: string;
  /** A random id. It changes at a restart, or if another agent had taken the name. */
  readonly incarnation: string;
  /** The address for callers, as `host:port`. */
  readonly address: string;
  readonly tls: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly methods: readonly string[];
  /** Its version of etask. */
  readonly version: string;
  readonly host: string;
  readonly pid: number;
  /** By its own clock. */
  readonly startedAt: Date;
  /** It is about to stop and accepts no more calls. */
  readonly leaving: boolean;
}

/** A live agent. */
export interface AgentView extends AgentFacts {
  /** Number of running calls; `undefined` if it did not answer. */
  readonly running: number | undefined;
}

/** Options for asking agents. */
export interface ListAgentsOptions {
  /** For agents with TLS. */
  readonly tls?: TlsOptions | undefined;
  /** How long to wait for an agent's answer. Default 1 s, from 50 ms to 1 min. */
  readonly within?: Duration | undefined;
}

/** All live agents of a store, sorted by name; each is asked for its number of running calls. */
export async function listAgents(
  store: Store,
  options: ListAgentsOptions = {},
): Promise<readonly AgentView[]> {
  requireKnownKeys("listAgents", options, ["tls", "within"]);
  const timeoutMs = durationMs("within", options.within ?? 1_000, 50, 60_000);
  const tls = options.tls && readTls(options.tls);
  return mapConcurrent(await readAgents(store), async (agent) => ({
    ...agent,
    running: await askRunningCount(agent, tls, timeoutMs),
  }));
}

/** All live agents of a store, sorted by name, without asking them. */
export async function readAgents(store: Store): Promise<readonly AgentFacts[]> {
  return [...(await listLiveAgents(store))].map(([name, record]) => toAgentFacts(name, record));
}

/**
 * Asks an agent for its number of running calls. Returns `undefined` if it does not answer in time,
 * or if another incarnation, such as a restarted agent, answers at its address.
 */
async function askRunningCount(
  { address, incarnation, tls }: AgentFacts,
  files: TlsFiles | undefined,
  timeoutMs: number,
): Promise<number | undefined> {
  using connection = new AgentConnection(address, tls ? (files?.() ?? {}) : undefined);
  const health = await connection.health(systemClock, timeoutMs).catch(() => undefined);
  return health?.incarnation === incarnation ? health.running : undefined;
}

function toAgentFacts(name: string, record: AgentRecord): AgentFacts {
  const { incarnation, address, tls, labels, methods, version, host, pid } = record;
  const unchanged = { incarnation, address, tls, labels, methods, version, host, pid };
  const startedAt = new Date(record.startedAt);
  return { name, ...unchanged, startedAt, leaving: record.leaving === true };
}
