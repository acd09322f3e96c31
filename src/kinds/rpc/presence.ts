/**
 * Keeps an agent's key `agent/{name}` in the store on a session, so that the key exists exactly
 * while the agent is believed alive. It is written when the agent registers, and again for changes
 * that callers should know: that it has no capacity, or is about to leave.
 *
 * The key is only created if it is absent, so two live agents never share a name. An agent that
 * finds its name taken calls the other at its address. If that answers with the incarnation in the
 * key, it is alive, and the name is refused immediately. Otherwise the other is dead or about to
 * end, and its key goes when its lease expires. That is awaited, so an agent that has crashed can
 * be restarted right away. An agent that lost its lease but is alive registers again with the same
 * incarnation, and may find its own key.
 *
 * If the process dies at any step, the lease expires and the key goes.
 */
import { hostname } from "node:os";
import type { Runtime } from "../../base/async/loop.ts";
import { certifiedUntil } from "../../base/security/tls-files.ts";
import { VERSION } from "../../base/version.ts";
import { untilGone } from "../../coordination/follower.ts";
import { openSession, type Session, type SessionOptions } from "../../coordination/session.ts";
import { del, keyUnchanged, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreRefusedError } from "../../store/store-errors.ts";
import { type AgentRecord, agentIn, agentKey, encodeAgent } from "../../task/read/live-agents.ts";
import { LAYOUT_MAX } from "../../task/records/meta.ts";
import { AgentConnection, type Dial } from "./agent-connection.ts";
import type { ResolvedAgentOptions } from "./agent-options.ts";
import { PROTOCOL } from "./protocol.ts";
import { AgentNameTakenError } from "./rpc-errors.ts";

/** Servers notice late that a lease has expired. */
const EXPIRY_LATE_MS = 3_000;
const INCARNATION_BYTES = 8;

type ChangingField =
  | "leaving"
  | "free"
  | "room"
  | "drained"
  | "freeWhileDrained"
  | "certifiedUntil"
  | "recalls"
  | "strays";

/** What an agent adds to its registration: fields of its record, and other writes. */
interface Opened extends Pick<AgentRecord, "free" | "records" | "recalls"> {
  readonly also?: readonly Write[];
}

/** The registration of an agent in the store. */
export interface AgentPresence {
  readonly incarnation: string;
  readonly session: Session;
  /**
   * Updates the published data. A failure is harmless: callers then learn it from the agent itself.
   * If the key is gone, this ends the session and resolves to false.
   *
   * @throws what the store throws.
   */
  report(changes: Pick<AgentRecord, ChangingField>): Promise<boolean>;
}

/** When the certificate of an agent expires, if it has one. */
export function certificateOf({ tls }: ResolvedAgentOptions): Pick<AgentRecord, "certifiedUntil"> {
  const until = certifiedUntil(tls);
  return until === undefined ? {} : { certifiedUntil: until };
}

/** A new id for one life of an agent. */
export function newIncarnation(random: Runtime["random"]): string {
  return random.hex(INCARNATION_BYTES);
}

/**
 * Registers an agent that can be called at `address`. `open` is called once nobody else has the
 * name and before anybody can find the agent, because calls may arrive before the store's answer
 * does.
 *
 * @throws AgentNameTakenError (`AGENT_NAME_TAKEN`) when another live agent has the name.
 */
export async function register(
  store: Store,
  options: ResolvedAgentOptions,
  { address, incarnation, dial }: { address: string; incarnation: string; dial: Dial },
  open: (incarnation: string) => Promise<Opened>,
): Promise<AgentPresence> {
  const { clock, random, name, leaseTtlMs } = options;
  const key = agentKey(name);
  await untilFree(store, { ...options, dial }, key, incarnation);
  const { also = [], ...fields } = await open(incarnation);
  let record: AgentRecord = {
    incarnation,
    address,
    tls: options.tls !== undefined,
    labels: options.labels,
    methods: [...options.methods.keys()],
    protocol: PROTOCOL,
    version: VERSION,
    layout: LAYOUT_MAX,
    host: hostname(),
    pid: process.pid,
    startedAt: clock.now(),
    ttlMs: leaseTtlMs,
    ...(options.callerGraceMs > 0 ? { keeps: true } : undefined),
    ...fields,
    ...certificateOf(options),
  };
  const unlisted = new AbortController();
  const sessionOptions = { key, also, ends: unlisted.signal };
  const session = await enter(store, { clock, random }, record, sessionOptions);
  return {
    incarnation,
    session,
    report: async (changes) => {
      record = { ...record, ...changes };
      const isListed = await session.put(encodeAgent(record));
      if (!isListed) unlisted.abort();
      return isListed;
    },
  };
}

async function enter(
  store: Store,
  runtime: Runtime,
  record: AgentRecord,
  options: Pick<SessionOptions, "key" | "also" | "ends">,
): Promise<Session> {
  try {
    return await openSession(store, runtime, {
      ...options,
      value: encodeAgent(record),
      ttlMs: record.ttlMs,
    });
  } catch (error) {
    // Another agent was faster.
    const entry = error instanceof StoreRefusedError ? await store.get(options.key) : undefined;
    throw entry ? nameTaken(entry) : error;
  }
}

/** Waits until the key of a silent agent has gone, or removes the key if it is our own. */
async function untilFree(
  store: Store,
  { clock, tls, dial }: ResolvedAgentOptions & { readonly dial: Dial },
  key: string,
  incarnation: string,
): Promise<void> {
  const entry = await store.get(key);
  if (!entry) return;
  const other = agentIn(entry);
  if (other?.incarnation === incarnation) {
    await store.commit([{ guards: [keyUnchanged(key, entry.modRevision)], writes: [del(key)] }]);
    return;
  }
  if (other && !other.leaving) {
    const material = other.tls ? (tls?.() ?? {}) : undefined;
    using connection = new AgentConnection(other.address, material, dial);
    const health = await connection.health(clock).catch(() => undefined);
    if (health?.incarnation === other.incarnation) throw nameTaken(entry);
  }
  const waitMs = (other?.ttlMs ?? 0) + EXPIRY_LATE_MS;
  const late = new AbortController();
  const cancel = clock.after(waitMs, () => late.abort());
  await untilGone(store, { key, checkMs: waitMs }, late.signal).finally(cancel);
  if (late.signal.aborted && (await store.get(key))) throw nameTaken(entry);
}

function nameTaken(entry: Entry): AgentNameTakenError {
  const other = agentIn(entry);
  const who = other
    ? `process ${other.pid} on ${other.host}, at ${other.address}`
    : "an agent whose record cannot be read";
  return new AgentNameTakenError(
    `The name in ${entry.key} is already used by ${who}. Stop that agent, or give this one a ` +
      "different name.",
  );
}
