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

/** How long an agent may take to answer. Long, because a method may block its event loop. */
const PROBE_MS = 20_000;
/** How long tasks wait in their slots for an agent's first answer, and for a suspect agent. */
const UNTRIED_MS = 2_000;
const SUSPECT_MS = 200;
const REPORT_MS = 1_000;
/** How often a suspect is asked while tasks go to other agents. */
const RECHECK_MS = 2_000;
/** How long a refusal counts if the agent's key does not change. */
const REFUSAL_MS = 1_000;

/** A health check that is under way. */
export interface AgentProbe {
  readonly connection: AgentConnection;
  /** When it was sent, by the monotonic clock. */
  readonly at: number;
  /** `undefined` if there was any answer. */
  readonly failure: Promise<ServiceError | undefined>;
}

interface Connected {
  readonly connection: AgentConnection;
  /** The certificates with which it was made. */
  readonly material: TlsMaterial | undefined;
}

/**
 * A worker's view of one *life* of an agent (one `incarnation`): its record, its connections and
 * whether it answers. Its key may disappear for a while, for example when the store was away. The
 * life ends when another one has its name, or when nobody can find it any more.
 */
export class KnownAgent {
  readonly name: string;
  record: AgentRecord;
  /** Revision of the last write to its key; 0 while there is none. */
  revision: Revision;
  /**
   * What calls have found out: `"suspect"` while it does not answer, `"lost"` once another life
   * answered in its place, or it reported its own end.
   */
  trust: "untried" | "trusted" | "suspect" | "lost" = "untried";
  /** Number of calls from here that have not ended; call `end` for each that was counted. */
  calls = 0;
  readonly startFailures: StartFailures;
  readonly #runtime: DialRuntime;
  #probe: AgentProbe | undefined;
  #report: { readonly at: number; readonly done: Promise<unknown> } | undefined;
  #recheckAt = 0;
  /** The revision of its key when it last refused a call, and until when that counts. */
  #refusal: { readonly seen: Revision; readonly until: number } | undefined;
  #gone = sharedAbort();
  #replaced = false;
  #retired = false;
  readonly #connections = new Map<TlsFiles | undefined, Connected>();
  /** Connections with certificates that were renewed since; their calls may continue. */
  #outdated: AgentConnection[] = [];

  constructor(name: string, revision: Revision, record: AgentRecord, runtime: DialRuntime) {
    this.#runtime = runtime;
    this.startFailures = new StartFailures(runtime.clock);
    this.name = name;
    this.revision = revision;
    this.record = record;
  }

  /** Aborts when its key goes; there is a new signal once the key is back. */
  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  /** Whether another life has its name. */
  get replaced(): boolean {
    return this.#replaced;
  }

  /** compat(api): whether it may be written for the protocol as it was before 0.5.0. */
  get isOlder(): boolean {
    return isOlderVersion(this.record.version ?? "", "0.5.0");
  }

  /** Whether it can be called. */
  get open(): boolean {
    return !this.gone.aborted && this.record.leaving !== true && this.trust !== "lost";
  }

  /** False if it has just refused a call, or if the call is idle and its host is busy. */
  isReady(idle = false): boolean {
    const { seen, until = 0 } = this.#refusal ?? {};
    const hasRefused = seen === this.revision && this.#runtime.clock.monotonic() < until;
    return !hasRefused && !(idle && this.record.room?.idle === false);
  }

  /** Notes that it has refused a call that was sent when its key had this revision. */
  refused(seen: Revision): void {
    this.#refusal = { seen, until: this.#runtime.clock.monotonic() + REFUSAL_MS };
  }

  /**
   * Resolves to why no call should be sent; `undefined` if the agent answers. With `waitsLong` it
   * waits up to 20 s, unless the agent is suspect already.
   */
  async reach(
    tls: TlsFiles | undefined,
    signal: AbortSignal,
    waitsLong: boolean,
  ): Promise<Error | undefined> {
    if (this.trust === "trusted") return undefined;
    const { clock } = this.#runtime;
    const { at, failure } = this.probe(tls);
    const waitMs = this.trust === "suspect" ? SUSPECT_MS : waitsLong ? PROBE_MS : UNTRIED_MS;
    const bounds = { ms: Math.max(0, at + waitMs - clock.monotonic()), clock, signals: [signal] };
    const outcome = failure.then((error) => ({ error }));
    const answer = await within(outcome, bounds);
    if (answer) return answer.error && this.#errorOf(answer.error, tls);
    if (this.trust === "untried" && !signal.aborted) this.trust = "suspect";
    return new RpcUnavailableError(`The ${this.text} is not responding.`);
  }

  /** Sends a health check, unless one is under way. */
  probe(tls: TlsFiles | undefined): AgentProbe {
    const connection = this.connection(tls);
    if (this.#probe?.connection === connection) return this.#probe;
    const { clock } = this.#runtime;
    const asked = connection.health(clock, PROBE_MS).then(
      () => undefined,
      (error: ServiceError) => error,
    );
    const failure = asked.then((error) => {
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

  /** Asks a suspect in the background, so that it is used again, or reported as unreachable. */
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

  /** The connection with these certificates, shared by all calls. */
  connection(tls: TlsFiles | undefined): AgentConnection {
    const material = tls?.(FILES_MS);
    const known = this.#connections.get(tls);
    if (known?.material === material && known) return known.connection;
    if (known) this.#outdated.push(known.connection);
    const connection = new AgentConnection(this.record.address, material, this.#runtime.dial);
    this.#connections.set(tls, { connection, material });
    return connection;
  }

  /** Updates it from its key. */
  see(revision: Revision, record: AgentRecord): void {
    this.revision = revision;
    this.record = record;
    if (!this.gone.aborted) return;
    this.#gone = sharedAbort();
  }

  /** Notes that its key has gone. */
  vanish(): void {
    this.revision = 0;
    this.#gone.abort();
  }

  /** Notes that another life has its name. */
  replace(): void {
    this.#replaced = true;
    this.vanish();
    this.retire();
  }

  /** Closes its connections after its last call, once the directory has dropped it. */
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

  /** An agent closes the connection of a worker whose certificate has expired, without a reason. */
  #errorOf(error: ServiceError, tls: TlsFiles | undefined): Error {
    const isOwn = (certifiedUntil(tls) ?? Number.POSITIVE_INFINITY) < this.#runtime.clock.now();
    if (!isOwn && !isExpiredCertificate(error.details)) return unavailable(this.text, error);
    const text = isOwn
      ? `The worker's certificate has expired, so it cannot call ${this.text}.`
      : `The certificate of ${this.text} is not valid now: ${errorTextOf(error)}`;
    return new RpcDeniedError(text, { cause: error });
  }

  #closeOutdated(): void {
    for (const connection of this.#outdated) connection.close();
    this.#outdated = [];
  }
}
