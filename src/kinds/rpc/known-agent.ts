/**
 * What a worker knows about one agent. The worker's `AgentDirectory` follows the agents' keys in
 * the store and keeps a `KnownAgent` for each. Tasks use that object to decide whether to call the
 * agent, and to get a connection to it.
 *
 * There are two sources of knowledge. The agent's *key* holds its record, and exists while the
 * agent renews its lease. Health checks (*probes*) show whether this worker can actually reach it.
 * An agent that fails a probe is *suspect* until it answers one.
 *
 * An *incarnation* is the random id of one life of an agent. A restarted agent has a new one, and
 * gets a new `KnownAgent`.
 */
import { type ServiceError, status } from "@grpc/grpc-js";
import { sharedAbort } from "../../base/async/shared-abort.ts";
import { within } from "../../base/async/within.ts";
import { certifiedUntil, type TlsFiles, type TlsMaterial } from "../../base/security/tls-files.ts";
import { isOlderVersion } from "../../base/version.ts";
import type { Revision, Store } from "../../store/store.ts";
import { isExpiredCertificate, noteUnreachable } from "../../task/nodes/nodes.ts";
import type { AgentRecord } from "../../task/read/live-agents.ts";
import { AgentConnection, type DialRuntime } from "./agent-connection.ts";
import { errorTextOf, FILES_MS, unavailable } from "./grpc-client.ts";
import { RpcDeniedError, RpcUnavailableError } from "./rpc-errors.ts";
import { StartFailures } from "./start-failures.ts";

/** The timeout of a probe. It is long, because a method may block the agent's event loop. */
const PROBE_MS = 20_000;
/** How long a task waits, occupying its worker slot, for an agent's first answer to a probe. */
const UNTRIED_WAIT_MS = 2_000;
/** How long a task waits for the probe of a suspect agent. */
const SUSPECT_WAIT_MS = 200;
/** The shortest interval between two writes that record the agent as unreachable. */
const REPORT_MS = 1_000;
/** How often a suspect agent is probed while tasks go to other agents. */
const RECHECK_MS = 2_000;
/** How long an agent counts as busy after it refused a call, unless its key changes sooner. */
const REFUSAL_MS = 1_000;

/** A health check that is under way. */
export interface AgentProbe {
  readonly connection: AgentConnection;
  /** When it was sent, by the monotonic clock. */
  readonly at: number;
  /** Resolves to the error if the agent was unreachable or silent, and else to `undefined`. */
  readonly failure: Promise<ServiceError | undefined>;
}

interface Connected {
  readonly connection: AgentConnection;
  /** The certificates with which it was made. */
  readonly material: TlsMaterial | undefined;
}

/**
 * One incarnation of an agent: its record, its connections and whether it answers. The object
 * outlives a temporary loss of the key, as during a store outage. It ends when another incarnation
 * takes the name, or when the directory drops it.
 */
export class KnownAgent {
  readonly name: string;
  record: AgentRecord;
  /** Revision of the last write to its key; 0 while there is none. */
  revision: Revision;
  /**
   * What probes and calls have shown. `"suspect"`: the agent does not answer. `"lost"`: another
   * incarnation answered at its address, or the agent reported its own end.
   */
  trust: "untried" | "trusted" | "suspect" | "lost" = "untried";
  /** This worker's unfinished calls to the agent. Whoever increments it must call `end()`. */
  calls = 0;
  readonly startFailures: StartFailures;
  readonly #runtime: DialRuntime;
  #probe: AgentProbe | undefined;
  /** The last write that recorded the agent as unreachable, and when it began. */
  #report: { readonly at: number; readonly done: Promise<unknown> } | undefined;
  #recheckAt = 0;
  /** The last refused call: the key's revision at that time, and when the refusal expires. */
  #refusal: { readonly seen: Revision; readonly until: number } | undefined;
  #gone = sharedAbort();
  #replaced = false;
  #retired = false;
  /** One connection for each TLS configuration that tasks use; `undefined` is plain text. */
  readonly #connections = new Map<TlsFiles | undefined, Connected>();
  /** Replaced connections, as after a certificate renewal. They close once no call is left. */
  #outdated: AgentConnection[] = [];

  constructor(name: string, revision: Revision, record: AgentRecord, runtime: DialRuntime) {
    this.#runtime = runtime;
    this.startFailures = new StartFailures(runtime.clock);
    this.name = name;
    this.revision = revision;
    this.record = record;
  }

  /** Aborts when the agent's key disappears. There is a new signal once the key is back. */
  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  /** Whether another incarnation has taken the agent's name. */
  get replaced(): boolean {
    return this.#replaced;
  }

  /** compat(api): whether the agent may implement the protocol as it was before 0.5.0. */
  get isOlder(): boolean {
    return isOlderVersion(this.record.version ?? "", "0.5.0");
  }

  /** Whether the agent can be called: it has a key, and is neither shutting down nor lost. */
  get open(): boolean {
    return !this.gone.aborted && this.record.leaving !== true && this.trust !== "lost";
  }

  /**
   * Whether a call is worth offering now. It is not if the agent has just refused one, or if the
   * task is `idle` (it uses only spare capacity) and the host reports no headroom (`room`).
   */
  isReady(idle = false): boolean {
    const { seen, until = 0 } = this.#refusal ?? {};
    const hasRefused = seen === this.revision && this.#runtime.clock.monotonic() < until;
    return !hasRefused && !(idle && this.record.room?.idle === false);
  }

  /** Notes that the agent refused a call that was sent when its key had the revision `seen`. */
  refused(seen: Revision): void {
    this.#refusal = { seen, until: this.#runtime.clock.monotonic() + REFUSAL_MS };
  }

  /**
   * Checks before a call that the agent answers. Resolves to `undefined` if it does, and otherwise
   * to an error that explains why not. A trusted agent is not probed. For an untried agent,
   * `waitsLong` extends the wait from 2 s to 20 s.
   */
  async reach(
    tls: TlsFiles | undefined,
    signal: AbortSignal,
    waitsLong: boolean,
  ): Promise<Error | undefined> {
    if (this.trust === "trusted") return undefined;
    const { clock } = this.#runtime;
    const { at, failure } = this.probe(tls);
    const waitMs =
      this.trust === "suspect" ? SUSPECT_WAIT_MS : waitsLong ? PROBE_MS : UNTRIED_WAIT_MS;
    const bounds = { ms: Math.max(0, at + waitMs - clock.monotonic()), clock, signals: [signal] };
    const outcome = failure.then((error) => ({ error }));
    const answer = await within(outcome, bounds);
    if (answer) return answer.error && this.#errorOf(answer.error, tls);
    if (this.trust === "untried" && !signal.aborted) this.trust = "suspect";
    return new RpcUnavailableError(`The ${this.text} is not responding.`);
  }

  /** Sends a health check, or returns the one under way. Its outcome updates `trust`. */
  probe(tls: TlsFiles | undefined): AgentProbe {
    const connection = this.connection(tls);
    if (this.#probe?.connection === connection) return this.#probe;
    const { clock } = this.#runtime;
    const healthCheck = connection.health(clock, PROBE_MS).then(
      () => undefined,
      (error: ServiceError) => error,
    );
    const failure = healthCheck.then((error) => {
      const isSilent = error?.code === status.DEADLINE_EXCEEDED;
      const failed = error && (isSilent || error.code === status.UNAVAILABLE) ? error : undefined;
      if (this.#probe?.connection === connection) this.#probe = undefined;
      if (this.trust !== "lost") this.trust = failed ? "suspect" : "trusted";
      // The connection may have died without a sign, so the next call gets a new one.
      if (isSilent && this.#connections.delete(tls)) this.#outdated.push(connection);
      if (this.calls === 0) this.#closeOutdated();
      return failed;
    });
    this.#probe = { connection, at: clock.monotonic(), failure };
    return this.#probe;
  }

  /** Probes a suspect agent in the background, to trust it again or report it as unreachable. */
  recheck(tls: TlsFiles | undefined, store: Store): void {
    const now = this.#runtime.clock.monotonic();
    if (this.trust !== "suspect" || now < this.#recheckAt) return;
    this.#recheckAt = now + RECHECK_MS;
    void this.probe(tls).failure.then((error) => {
      if (!error || !this.open || this.#retired) return;
      return this.reportUnreachable(store, this.#errorOf(error, tls).message);
    });
  }

  /** Records that this worker cannot reach the agent, at most once a second. Never rejects. */
  async reportUnreachable(store: Store, error: string): Promise<void> {
    const { clock } = this.#runtime;
    if (!this.#report || this.#report.at + REPORT_MS <= clock.monotonic()) {
      const facts = { incarnation: this.record.incarnation, error, at: clock.now() };
      const done = noteUnreachable(store, this.name, facts).catch(() => {});
      this.#report = { at: clock.monotonic(), done };
    }
    await this.#report.done;
  }

  /** Its name in messages. */
  get text(): string {
    return `agent ${this.name} at ${this.record.address}`;
  }

  /** Returns the shared connection for `tls`, or a new one if the certificates have changed. */
  connection(tls: TlsFiles | undefined): AgentConnection {
    const material = tls?.(FILES_MS);
    const known = this.#connections.get(tls);
    if (known?.material === material && known) return known.connection;
    if (known) this.#outdated.push(known.connection);
    const connection = new AgentConnection(this.record.address, material, this.#runtime.dial);
    this.#connections.set(tls, { connection, material });
    return connection;
  }

  /** Takes over the record that was just read from the agent's key. */
  see(revision: Revision, record: AgentRecord): void {
    this.revision = revision;
    this.record = record;
    if (!this.gone.aborted) return;
    this.#gone = sharedAbort();
  }

  /** Notes that the agent's key has disappeared from the store. */
  vanish(): void {
    this.revision = 0;
    this.#gone.abort();
  }

  /** Notes that another incarnation has taken the agent's name. */
  replace(): void {
    this.#replaced = true;
    this.vanish();
    this.retire();
  }

  /** Called when the directory drops the agent. Its connections close after the last call. */
  retire(): void {
    this.#retired = true;
    if (this.calls > 0) return;
    this.#closeOutdated();
    for (const { connection } of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  /** Notes that a call has ended. */
  end(): void {
    this.calls -= 1;
    if (this.calls === 0) this.#closeOutdated();
    if (this.#retired) this.retire();
  }

  /**
   * Creates the error for a failed probe. The worker checks the expiry of its own certificate here,
   * because an agent rejects an expired one by closing the connection without a reason.
   */
  #errorOf(error: ServiceError, tls: TlsFiles | undefined): Error {
    const isOwnCertExpired =
      (certifiedUntil(tls) ?? Number.POSITIVE_INFINITY) < this.#runtime.clock.now();
    if (!isOwnCertExpired && !isExpiredCertificate(error.details))
      return unavailable(this.text, error);
    const text = isOwnCertExpired
      ? `The worker's certificate has expired, so it cannot call ${this.text}.`
      : `The certificate of ${this.text} is not valid now: ${errorTextOf(error)}`;
    return new RpcDeniedError(text, { cause: error });
  }

  #closeOutdated(): void {
    for (const connection of this.#outdated) connection.close();
    this.#outdated = [];
  }
}
