/**
 * Tracks the etcd servers that the driver knows, their connections, and which server to call next.
 * Callers ask the {@link EndpointPool} for the current server, and report whether it answered. The
 * pool fails over to another server, and publishes events when no server answers.
 */
import { publish } from "../../base/events/events.ts";
import type { TlsFiles } from "../../base/security/tls-files.ts";
import { addressText } from "../../base/text/address-text.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { Random } from "../../base/values/random.ts";
import type { EtcdAddress } from "./etcd-options.ts";
import { GrpcTransport } from "./grpc-transport.ts";
import type { Transport } from "./transport.ts";

/** Each purpose has its own connection, so that a large page delays neither watches nor leases. */
export type Purpose = "kv" | "watch" | "lease";

/** One etcd server with its connections, which are opened on first use. */
export class Endpoint {
  /** `host:port`, for messages. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /** Time of its last failed call, on the monotonic clock. */
  failedAt: number = Number.NEGATIVE_INFINITY;
  /** Why it must not be used: it has a dangerous version, or belongs to another cluster. */
  excluded: string | undefined;
  /**
   * Whether several reads may be sent to it in one read-only transaction, which can crash some
   * versions of etcd. False until its version is known.
   */
  readsTogether = false;
  readonly #tls: TlsFiles | undefined;
  readonly #transports = new Map<Purpose, Transport>();

  constructor({ host, port }: EtcdAddress, tls: TlsFiles | undefined) {
    this.name = addressText({ host, port });
    this.host = host;
    this.port = port;
    this.#tls = tls;
  }

  transport(purpose: Purpose): Transport {
    let transport = this.#transports.get(purpose);
    if (transport === undefined) {
      transport = new GrpcTransport(this, this.#tls);
      this.#transports.set(purpose, transport);
    }
    return transport;
  }

  /**
   * Drops a connection that did not answer in time: it may be half-open, and without a stream on it
   * nothing else would notice. Calls under way on it end by themselves.
   */
  renew(purpose: Purpose, silent: Transport): void {
    if (this.#transports.get(purpose) !== silent) return;
    this.#transports.delete(purpose);
    silent.close();
  }

  close(): void {
    for (const transport of this.#transports.values()) transport.close();
    this.#transports.clear();
  }
}

/**
 * The known servers of the cluster, and the one that each purpose currently uses.
 *
 * A purpose stays with its server until a call there fails; then it moves to the one whose last
 * failure is the oldest. The first one is chosen at random, which spreads clients over the members.
 * Configured servers are never removed; those found in the cluster are added after an inspection.
 */
export class EndpointPool {
  readonly #tls: TlsFiles | undefined;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #endpoints: Endpoint[];
  readonly #current = new Map<Purpose, Endpoint>();
  readonly #outage: OutageReporter;

  constructor(
    addresses: readonly EtcdAddress[],
    tls: TlsFiles | undefined,
    runtime: { readonly clock: Clock; readonly random: Random },
  ) {
    this.#tls = tls;
    this.#clock = runtime.clock;
    this.#random = runtime.random;
    this.#outage = new OutageReporter(runtime.clock);
    this.#endpoints = addresses.map((address) => new Endpoint(address, tls));
  }

  /** All servers, including excluded ones. */
  get all(): readonly Endpoint[] {
    return this.#endpoints;
  }

  /** The servers that may be used, or all if every one is excluded. */
  get usable(): readonly Endpoint[] {
    const usable = this.#endpoints.filter(({ excluded }) => excluded === undefined);
    return usable.length > 0 ? usable : this.#endpoints;
  }

  /** The server for the next call of `purpose`. */
  current(purpose: Purpose): Endpoint {
    const current = this.#current.get(purpose);
    if (current !== undefined && current.excluded === undefined) return current;
    const { usable } = this;
    const first = Math.floor(this.#random.next() * usable.length);
    let best = usable[first] as Endpoint;
    for (let step = 1; step < usable.length; step += 1) {
      const other = usable[(first + step) % usable.length] as Endpoint;
      if (other.failedAt < best.failedAt) best = other;
    }
    this.#current.set(purpose, best);
    return best;
  }

  /**
   * Notes a failure, so that the next calls go to another server. Returns whether `endpoint` was
   * the current server of any purpose.
   */
  failed(endpoint: Endpoint): boolean {
    endpoint.failedAt = this.#clock.monotonic();
    let used = false;
    for (const [purpose, current] of this.#current) {
      if (current === endpoint) used = this.#current.delete(purpose);
    }
    return used;
  }

  /**
   * Like {@link failed}, for a call that got no answer. Also publishes the reconnection, and counts
   * the failure towards an outage of the whole cluster.
   */
  noteNoAnswer(endpoint: Endpoint, purpose: Purpose, reason: string): boolean {
    const used = this.failed(endpoint);
    const usable = this.usable.map(({ name }) => name);
    const alone = this.#outage.failed(endpoint.name, usable, reason);
    if (used) {
      publish("etask:store:reconnecting", { endpoint: endpoint.name, purpose, reason, alone });
    }
    return used;
  }

  /** Notes that a server answered a call. */
  noteAnswer(): void {
    this.#outage.answered();
  }

  /** An object for a server that is not in the pool yet; `undefined` if it is. */
  candidate(address: EtcdAddress): Endpoint | undefined {
    const candidate = new Endpoint(address, this.#tls);
    return this.#endpoints.some(({ name }) => name === candidate.name) ? undefined : candidate;
  }

  add(endpoint: Endpoint): void {
    if (this.#endpoints.every(({ name }) => name !== endpoint.name)) this.#endpoints.push(endpoint);
  }

  close(): void {
    this.#outage.close();
    for (const endpoint of this.#endpoints) endpoint.close();
  }
}

/**
 * An outage is reported only after this long, because a connection that was merely reset is
 * restored sooner.
 */
const OUTAGE_REPORT_DELAY_MS = 1_000;

/** Reports once that no server of a store answers, and once that one answers again. */
class OutageReporter {
  readonly #clock: Clock;
  /** Servers that have failed since the last answer of any server. */
  readonly #silent = new Set<string>();
  #since = 0;
  #cancelReport: CancelTimer | undefined;
  #isReported = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes a failed call to a server. Returns whether all of the `usable` ones are silent now. */
  failed(endpoint: string, usable: readonly string[], reason: string): boolean {
    this.#silent.add(endpoint);
    if (usable.some((each) => !this.#silent.has(each))) return false;
    if (this.#cancelReport) return true;
    this.#since = this.#clock.monotonic();
    this.#cancelReport = this.#clock.after(OUTAGE_REPORT_DELAY_MS, () => {
      this.#isReported = true;
      publish("etask:store:away", { endpoints: usable, reason });
    });
    return true;
  }

  /** Notes an answer. */
  answered(): void {
    if (this.#silent.size === 0) return;
    this.#silent.clear();
    this.#cancelReport?.();
    this.#cancelReport = undefined;
    if (this.#isReported) {
      const awayMs = Math.round(this.#clock.monotonic() - this.#since);
      publish("etask:store:back", { awayMs });
    }
    this.#isReported = false;
  }

  /** Reports nothing from now on. */
  close(): void {
    this.#cancelReport?.();
  }
}
