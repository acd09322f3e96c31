/**
 * Maintains the etcd driver's list of servers (the `EndpointPool`) in the background: it checks the
 * configured servers, and discovers the other members of the cluster. A *hazard* is a known defect
 * of an etcd version, and a *learner* is a member that does not vote yet.
 */
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import { StoreRefusedError, StoreUnavailableError } from "../store-errors.ts";
import { type StoreUsage, usedShare } from "../upkeep.ts";
import type { Caller } from "./caller.ts";
import type { Endpoint, EndpointPool } from "./endpoints.ts";
import type { EtcdAddress } from "./etcd-options.ts";
import { hazardsOf, readsTogether, refusalOf } from "./hazards.ts";
import { type MemberAddressRules, memberAddress } from "./member-address.ts";
import type { StatusResponse } from "./proto/generated/etcd.ts";
import {
  type EtcdEndpointStatus,
  isDenied,
  memberListCall,
  type ServerStatusOptions,
  ServerStatusReader,
} from "./server-status.ts";

/** After the first server has reported its usage, the others get this long. */
const OTHER_MEMBERS_MS = 200;
/** The interval between reads of the member list, and the shortest one after a failure. */
const REFRESH_MS = 60_000;
const REFRESH_MS_MIN = 5_000;
/** How long opening waits for further servers after the first one answered. */
const GRACE_MS = 500;

/**
 * # Known servers and whether they may be used
 *
 * Each server is *inspected* when it is first reached: its version, whether it is a learner, and
 * its cluster id. Known hazards of the version are published once per server. A configured server
 * with a dangerous version or from another cluster is excluded; during opening, it makes the
 * opening fail.
 *
 * Further servers are found in the cluster's member list, which is read every minute and soon after
 * a failure. They are only added after an inspection shows that they belong to the same cluster,
 * because advertised addresses are often wrong from our point of view (`localhost`, behind NAT). A
 * server on another machine is not called at all if the password would travel there in plaintext.
 * Some versions refuse the member list to users without the root role; then only the configured
 * servers are used.
 *
 * All servers are inspected again whenever the list is read. After a restore from a backup the
 * cluster's id may have changed; then the cluster that answers with its member list is the right
 * one.
 */
export class Cluster {
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #clock: Clock;
  readonly #options: ClusterOptions;
  readonly #servers: ServerStatusReader;
  readonly #inspected = new Set<Endpoint>();
  #clusterId: string | undefined;
  #closed = false;
  #refreshedAt: number = Number.NEGATIVE_INFINITY;
  #refreshing = false;
  #cancelTimer: () => void = () => {};

  constructor(pool: EndpointPool, caller: Caller, options: ClusterOptions) {
    this.#pool = pool;
    this.#caller = caller;
    this.#clock = options.clock;
    this.#options = options;
    this.#servers = new ServerStatusReader(pool, caller, options);
  }

  /**
   * Inspects the configured servers, waiting at most {@link GRACE_MS} after the first response. A
   * failed inspection is repeated once the cluster has `answered` a read.
   *
   * @throws StoreRefusedError (`STORE_REFUSED`) when one must not be used.
   */
  async open(answered: Promise<void>): Promise<void> {
    const inspections = this.#pool.all.map((endpoint) =>
      this.#inspect(endpoint).catch(() => answered.then(() => this.#inspect(endpoint))),
    );
    const settled = Promise.allSettled(inspections);
    await answered;
    // Not set earlier, or a failed open would have to wait for a needless refresh.
    this.#caller.onEndpointFailed = () => this.#refreshSoon();
    await Promise.any(inspections).catch(() => {});
    const grace = new AbortController();
    const pause = this.#clock.sleep(GRACE_MS, grace.signal).catch(() => {});
    await Promise.race([settled, pause]);
    grace.abort();
    const refused = this.#pool.all.find(({ excluded }) => excluded !== undefined);
    if (refused) throw new StoreRefusedError(`${refused.name}: ${refused.excluded}.`);
    if (this.#options.discover) void this.#refresh();
  }

  /** Asks each server for its status. */
  status(): Promise<EtcdEndpointStatus[]> {
    return Promise.all(this.#pool.all.map((endpoint) => this.#servers.describe(endpoint)));
  }

  /**
   * Usage of the server that is nearest to its quota; `undefined` if none has a quota, or if the
   * user may not ask.
   *
   * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when no server responds.
   */
  async usage(fresh: boolean): Promise<StoreUsage | undefined> {
    const answers: (StoreUsage | undefined)[] = [];
    const refusals: unknown[] = [];
    const asked = this.#pool.usable.map((endpoint) => this.#servers.usage(endpoint, fresh));
    const noted = asked.map((usage) =>
      usage.then(
        (each) => answers.push(each),
        (error) => refusals.push(error),
      ),
    );
    await Promise.any(asked).catch(() => {});
    // Workers wait for this, so a frozen member must not hold it up.
    await within(Promise.all(noted), { ms: OTHER_MEMBERS_MS, clock: this.#options.clock });
    if (answers.length === 0) {
      if (isDenied(refusals[0])) return;
      const text = "No etcd server reported its space usage.";
      throw new StoreUnavailableError(text, "no", refusals[0]);
    }
    const usages = answers.filter((usage) => usage !== undefined);
    return usages.sort((a, b) => usedShare(b) - usedShare(a))[0];
  }

  close(): void {
    this.#closed = true;
    this.#cancelTimer();
  }

  /** Asks a server for its status, and excludes it if its version or its cluster is wrong. */
  async #inspect(endpoint: Endpoint): Promise<void> {
    let status: StatusResponse;
    try {
      status = await this.#servers.ask(endpoint);
    } catch (error) {
      // The user may lack permission to ask, but the refusal shows that the server is there.
      if (isDenied(error)) return;
      throw error;
    }
    const { version, isLearner } = status;
    const clusterId = status.header?.clusterId;
    this.#clusterId ??= clusterId;
    endpoint.excluded = refusalOf(version);
    endpoint.readsTogether = readsTogether(version);
    if (clusterId !== this.#clusterId) {
      endpoint.excluded = `it belongs to another cluster (${clusterId}, not ${this.#clusterId})`;
    }
    if (this.#inspected.has(endpoint)) return;
    this.#inspected.add(endpoint);
    for (const each of hazardsOf(version)) {
      publish("etask:store:hazard", { endpoint: endpoint.name, version, ...each });
    }
    // A learner serves no calls yet; marked as failed, it is tried again later.
    if (isLearner) this.#pool.failed(endpoint);
  }

  /** Reads the member list, inspects all known and new servers, and schedules the next refresh. */
  async #refresh(): Promise<void> {
    if (this.#closed || this.#refreshing) return;
    this.#refreshing = true;
    this.#refreshedAt = this.#clock.monotonic();
    try {
      const members = await this.#memberAddresses();
      await Promise.allSettled([
        ...this.#pool.all.map((endpoint) => this.#inspect(endpoint)),
        ...members.map((address) => this.#addIfUsable(address)),
      ]);
    } catch {
      // The cluster is unreachable or denies the request: keep using the known servers.
    }
    this.#refreshing = false;
    this.#cancelTimer();
    if (!this.#closed) {
      this.#cancelTimer = this.#clock.after(REFRESH_MS, () => void this.#refresh());
    }
  }

  #refreshSoon(): void {
    const sinceMs = this.#clock.monotonic() - this.#refreshedAt;
    if (this.#options.discover && sinceMs >= REFRESH_MS_MIN) void this.#refresh();
  }

  async #memberAddresses(): Promise<EtcdAddress[]> {
    const { header, members } = await this.#caller.call(memberListCall());
    this.#clusterId = header?.clusterId ?? this.#clusterId;
    const urls = members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs));
    return urls.flatMap((url) => {
      const address = memberAddress(url, this.#pool.all, this.#options);
      return typeof address === "string" ? [] : [address];
    });
  }

  /** Adds a discovered server to the pool, if it is new and passes the inspection. */
  async #addIfUsable(address: EtcdAddress): Promise<void> {
    const candidate = this.#pool.candidate(address);
    if (candidate === undefined) return;
    try {
      await this.#inspect(candidate);
    } catch {
      candidate.close();
      return;
    }
    if (candidate.excluded === undefined && !this.#closed) this.#pool.add(candidate);
    else candidate.close();
  }
}

/** How servers are found and inspected. */
export interface ClusterOptions extends ServerStatusOptions, MemberAddressRules {
  readonly discover: boolean;
}
