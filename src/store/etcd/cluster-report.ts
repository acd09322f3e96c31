/**
 * Surveys an etcd cluster for diagnosis, without opening a store. It asks each configured server
 * for its status, reads the member list, and then asks the members that are not configured. For a
 * member that cannot be reached, the metrics of the other servers show whether they are still
 * connected to it.
 */
import { Caller } from "./caller.ts";
import { ConnectionProofs } from "./connection-proofs.ts";
import { type Endpoint, EndpointPool } from "./endpoints.ts";
import { type EtcdOptions, type ResolvedEtcdOptions, resolveEtcdOptions } from "./etcd-options.ts";
import { memberAddress } from "./member-address.ts";
import { type EtcdMetrics, readMetrics } from "./metrics.ts";
import type { Member } from "./proto/generated/etcd.ts";
import { type EtcdEndpointStatus, memberListCall, ServerStatusReader } from "./server-status.ts";

export type { EtcdEndpointStatus };

/** Everything that can be learned about a cluster from here. */
export interface EtcdClusterReport {
  /** The servers in the store URL, and all other members that answer. */
  readonly servers: readonly EtcdEndpointStatus[];
  /** Members that could not be reached. */
  readonly others: readonly EtcdSilentMember[];
}

/** A member that is known only from the cluster's member list. */
export interface EtcdSilentMember {
  /** In the format of `etcdctl member remove`. */
  readonly id: string;
  /** Empty for a member that was added but never started. */
  readonly name: string;
  /** The client URLs that it advertises. */
  readonly urls: readonly string[];
  /** Why it could not be reached there, as the end of a sentence about its address. */
  readonly why: string;
  /** Whether the other members are connected with it; `undefined` if they do not say. */
  readonly connected: boolean | undefined;
}

/**
 * Asks each member of a cluster about itself. This works even while reads fail for lack of a
 * majority. Members that the options do not name are called at their advertised addresses, but only
 * if they are protected as well as those that are named.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) before anything is sent.
 */
export async function reportCluster(options: EtcdOptions): Promise<EtcdClusterReport> {
  const resolved = resolveEtcdOptions(options);
  const pool = new EndpointPool(resolved.endpoints, resolved.tls, resolved);
  // `Caller` needs the check for lost writes, but it never runs here, because no key is read.
  const proofs = new ConnectionProofs(resolved.namespace, async () => {});
  const caller = new Caller(pool, proofs, { ...resolved, operationMs: resolved.tryMs });
  try {
    // Without a majority no token is issued, but some calls work without one.
    await caller.renewToken(caller.headers).catch(() => {});
    return await new Survey(pool, caller, resolved).make();
  } finally {
    await caller.close();
    pool.close();
  }
}

class Survey {
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #options: ResolvedEtcdOptions;
  readonly #reader: ServerStatusReader;

  constructor(pool: EndpointPool, caller: Caller, options: ResolvedEtcdOptions) {
    this.#pool = pool;
    this.#caller = caller;
    this.#options = options;
    this.#reader = new ServerStatusReader(pool, caller, options);
  }

  async make(): Promise<EtcdClusterReport> {
    const { all } = this.#pool;
    const configured = await Promise.all(all.map((endpoint) => this.#reader.describe(endpoint)));
    const answering = all.filter((_, index) => configured[index]?.error === undefined);
    const members = await this.#members(answering);
    const unconfigured = members.filter(
      ({ id }) => !configured.some((server) => isMember(server, id)),
    );
    // For each remaining member: its status, or a string that says why it was not reached.
    const reached = await Promise.all(unconfigured.map((member) => this.#reach(member)));
    const servers = reached.filter((each) => typeof each === "object");
    const metrics = await this.#metrics(servers.length < unconfigured.length ? answering : []);
    const others = unconfigured.flatMap((member, index): EtcdSilentMember[] => {
      const why = reached[index];
      if (typeof why !== "string") return [];
      const id = BigInt(member.id).toString(16);
      const connected = isConnected(metrics, id);
      return [{ id, name: member.name, urls: member.clientURLs, why, connected }];
    });
    return { servers: [...configured, ...servers], others };
  }

  /** The member list, from the first server that returns it; learners do not. */
  async #members(answering: readonly Endpoint[]): Promise<readonly Member[]> {
    for (const endpoint of answering) {
      try {
        const { members } = await this.#caller.callAt(endpoint, memberListCall());
        return members;
      } catch {
        // A server may refuse the list although the cluster is healthy.
      }
    }
    return [];
  }

  /**
   * Tries each URL that a member advertises. Returns the member's status, or why it was not
   * reached. Returns `undefined` if the address is a configured one, which has been asked already.
   */
  async #reach({ id, clientURLs }: Member): Promise<EtcdEndpointStatus | string | undefined> {
    let why = "is not known";
    for (const url of clientURLs) {
      const address = memberAddress(url, this.#options.endpoints, this.#options);
      const endpoint = typeof address === "string" ? undefined : this.#pool.candidate(address);
      if (typeof address === "string") why = address;
      else if (endpoint === undefined) return undefined;
      else {
        const status = await this.#reader.describe(endpoint);
        endpoint.close();
        if (isMember(status, id)) return status;
        why =
          status.error === undefined
            ? "points to a different server"
            : "cannot be reached from here";
      }
    }
    return why;
  }

  async #metrics(answering: readonly Endpoint[]): Promise<readonly EtcdMetrics[]> {
    const outcomes = await Promise.allSettled(
      answering.map((endpoint) => readMetrics(endpoint, this.#options.tls)),
    );
    return outcomes.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  }
}

function isMember(server: EtcdEndpointStatus, id: string): boolean {
  return server.error === undefined && server.member === id;
}

/** Whether any server is connected to the member `id`; `undefined` if no metrics mention it. */
function isConnected(metrics: readonly EtcdMetrics[], id: string): boolean | undefined {
  const peers = metrics.flatMap((each) => each.peers.get(id) ?? []);
  return peers.length === 0 ? undefined : peers.includes(true);
}
