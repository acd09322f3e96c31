/**
 * The etcd driver: implements the `Store` interface by wiring together the classes of this folder.
 * `Caller` sends calls with retries to the servers of the `EndpointPool`, and reads, commits, lease
 * renewals and watches each have a class of their own.
 *
 * The driver also detects a restore from a backup. The results of reads and commits are recorded in
 * a *witness* (`#proofs.witnessIn`), which remembers the newest changes seen. Each new connection
 * is *proven* by checking that etcd still has them. If it does not, the current *epoch* ends, which
 * is a period without lost writes. A call notes the epoch before it is sent, so that a late
 * response from before the restore is not recorded.
 */
import { requireInteger } from "../../base/values/options.ts";
import type { Random } from "../../base/values/random.ts";
import type { Epochs } from "../epochs.ts";
import type { LeaseTime, LeaseTimes } from "../lease-times.ts";
import {
  type AllLimits,
  checkCommit,
  ETCD_LIMITS,
  LEASE_TTL_MS_MAX,
  LEASE_TTL_MS_MIN,
  RANGE_LIMIT_MAX,
} from "../limits.ts";
import type { Part } from "../part.ts";
import type { KeyRange } from "../range.ts";
import type {
  Entry,
  Lease,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  Store,
  WatchBatch,
  WatchOptions,
} from "../store.ts";
import {
  HistoryLostError,
  LeaseLostError,
  StoreClosedError,
  StoreDeniedError,
} from "../store-errors.ts";
import type { StoreSharing, StoreUpkeep, StoreUsage } from "../upkeep.ts";
import { Caller } from "./caller.ts";
import { Cluster } from "./cluster.ts";
import { Committer } from "./committer.ts";
import { ConnectionProofs } from "./connection-proofs.ts";
import { EndpointPool } from "./endpoints.ts";
import type { ResolvedEtcdOptions } from "./etcd-options.ts";
import { isLeaseId, rangeRequest } from "./kv.ts";
import { LeaseRenewals } from "./lease.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseTimeToLiveResponse,
  encodeCompactionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
} from "./proto/generated/etcd.ts";
import { KvReader } from "./reader.ts";
import type { EtcdEndpointStatus } from "./server-status.ts";
import { EtcdSharing } from "./sharing.ts";
import { kindBehind } from "./status.ts";
import { WatchHub } from "./watch-hub.ts";

/** The key that is read when only the response matters, and not the entry. */
const ANY_KEY = "\0";

/** A page that is too large is requested again with this many times fewer entries. */
const LIMIT_DIVISOR = 64;

/**
 * A store on an etcd cluster, 3.4.23 or newer.
 *
 * Each call makes its tries within `operationMs`; see `caller.ts`. A commit whose answer is lost is
 * not repeated: it fails with `applied: "unknown"`.
 */
export class EtcdStore implements Store, StoreUpkeep {
  readonly limits: AllLimits = ETCD_LIMITS;
  readonly url: string | undefined;
  /** @internal */
  readonly sharing: StoreSharing | undefined;
  /** @internal */
  readonly leaseTimes: LeaseTimes = { read: (lease) => this.#leaseTime(lease) };
  readonly #random: Random;
  readonly #pool: EndpointPool;
  readonly #proofs: ConnectionProofs;
  readonly #caller: Caller;
  readonly #committer: Committer;
  readonly #reader: KvReader;
  readonly #cluster: Cluster;
  readonly #leases: LeaseRenewals;
  readonly #watches: WatchHub;
  #closing: Promise<void> | undefined;

  private constructor(options: ResolvedEtcdOptions) {
    this.url = options.url;
    this.#random = options.random;
    this.#pool = new EndpointPool(options.endpoints, options.tls, options);
    this.#proofs = new ConnectionProofs(options.namespace, () => this.#readAny());
    this.#caller = new Caller(this.#pool, this.#proofs, options);
    this.#committer = new Committer(this.#caller, options.namespace);
    this.#reader = new KvReader(this.#pool, this.#caller, options.namespace);
    if (options.namespace !== "") {
      // `sharing` looks at what other users of the cluster store, so it reads without a namespace.
      const whole = new KvReader(this.#pool, this.#caller, "");
      this.sharing = new EtcdSharing(options.namespace, this, whole, options.clock);
    }
    this.#leases = new LeaseRenewals(this.#pool, this.#caller, options);
    this.#cluster = new Cluster(this.#pool, this.#caller, options);
    this.#watches = new WatchHub(this.#pool, this.#caller, {
      ...options,
      proofs: this.#proofs,
      read: (key, revision) => this.#readKey(key, revision),
    });
  }

  /**
   * @internal Use `openEtcdStore`. Connects, inspects the servers and checks that the cluster
   * answers.
   *
   * @throws StoreError
   */
  static async open(options: ResolvedEtcdOptions): Promise<EtcdStore> {
    const store = new EtcdStore(options);
    try {
      await store.#caller.renewToken(store.#caller.headers);
      await store.#cluster.open(store.#readAny());
      return store;
    } catch (error) {
      await store.close();
      throw error;
    }
  }

  /** @internal */
  get epochs(): Epochs {
    return this.#proofs.epochs;
  }

  get upkeep(): StoreUpkeep {
    return this;
  }

  async get(key: string): Promise<Entry | undefined> {
    this.#requireOpen();
    // etcd has no empty key and refuses to look it up.
    if (key === "") return undefined;
    const epoch = this.epochs.current;
    const page = await this.#reader.read({ key }, {});
    this.#proofs.witnessIn(epoch)?.noteRead(key, page);
    return page.entries[0];
  }

  async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    let limit = requireInteger("limit", options.limit ?? RANGE_LIMIT_MAX, 1, RANGE_LIMIT_MAX);
    const asked = options.revision;
    const revision =
      asked === undefined ? 0 : requireInteger("revision", asked, 1, Number.MAX_SAFE_INTEGER);
    for (;;) {
      try {
        const epoch = this.epochs.current;
        const request = { ...rangeRequest(range, limit, revision), keysOnly: options.keysOnly };
        const page = await this.#reader.read(request, options);
        this.#proofs.witnessIn(epoch)?.noteRead(range.start || ANY_KEY, page, options);
        return page;
      } catch (error) {
        // Entries are large or the link is slow; a shorter page reports that there is more.
        if (limit === 1 || kindBehind(error) !== "answer-too-large") throw error;
        limit = Math.ceil(limit / LIMIT_DIVISOR);
      }
    }
  }

  async commit(parts: readonly Part[]): Promise<PartResult[]> {
    this.#requireOpen();
    checkCommit(parts, this.limits);
    const epoch = this.epochs.current;
    const results = await this.#committer.commit(parts, epoch);
    this.#proofs.witnessIn(epoch)?.noteCommit(parts, results);
    return results;
  }

  watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    requireInteger("after", options.after, 0, Number.MAX_SAFE_INTEGER - 1);
    return { [Symbol.asyncIterator]: () => this.#watches.watch(range, options) };
  }

  async grant(ttlMs: number): Promise<Lease> {
    const asked = requireInteger("ttlMs", ttlMs, LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX);
    const seconds = Math.ceil(asked / 1_000);
    const id = this.#newLeaseId();
    try {
      const { ttl } = await this.#caller.call({
        method: "Lease/LeaseGrant",
        request: encodeLeaseGrantRequest({ id, ttl: seconds }),
        decode: decodeLeaseGrantResponse,
        purpose: "lease",
        repeatable: true,
      });
      return { id, ttlMs: ttl * 1_000 };
    } catch (error) {
      // Nobody else uses this id, so an earlier try created the lease and its answer was lost.
      if (kindBehind(error) === "lease-exists") return { id, ttlMs: seconds * 1_000 };
      throw error;
    }
  }

  async keepAlive(lease: LeaseId): Promise<void> {
    this.#requireOpen();
    if (!isLeaseId(lease)) throw new LeaseLostError(lease);
    await this.#leases.keepAlive(lease);
  }

  async #leaseTime(lease: LeaseId): Promise<LeaseTime | undefined> {
    this.#requireOpen();
    if (!isLeaseId(lease)) return undefined;
    const { ttl, grantedTtl } = await this.#caller.call({
      method: "Lease/LeaseTimeToLive",
      request: encodeLeaseTimeToLiveRequest({ id: lease }),
      decode: decodeLeaseTimeToLiveResponse,
      purpose: "kv",
      repeatable: true,
    });
    // etcd rounds the remaining time down to seconds, which would make a short lease look overdue.
    // So one second is added.
    return grantedTtl > 0
      ? { ttlMs: grantedTtl * 1_000, leftMs: (Number(ttl) + 1) * 1_000 }
      : undefined;
  }

  async revoke(lease: LeaseId): Promise<void> {
    this.#requireOpen();
    if (!isLeaseId(lease)) return;
    try {
      await this.#caller.call({
        method: "Lease/LeaseRevoke",
        request: encodeLeaseRevokeRequest({ id: lease }),
        decode: () => {},
        purpose: "lease",
        repeatable: true,
        lease,
      });
    } catch (error) {
      if (!(error instanceof LeaseLostError)) throw error;
    }
  }

  async compact(revision: Revision): Promise<void> {
    requireInteger("revision", revision, 0, Number.MAX_SAFE_INTEGER);
    await this.#compact(revision);
  }

  /** @internal */
  async mayCompact(): Promise<boolean> {
    try {
      // Tests the permission without compacting anything: etcd checks the permission first, and
      // then treats -1 as compacted already. A new etcd would not treat 0 that way.
      await this.#compact(-1);
      return true;
    } catch (error) {
      if (error instanceof StoreDeniedError) return false;
      throw error;
    }
  }

  /** Compacts the history. It is no error if that revision is compacted already. */
  async #compact(revision: Revision): Promise<void> {
    try {
      await this.#caller.call({
        method: "KV/Compact",
        request: encodeCompactionRequest({ revision }),
        decode: () => {},
        purpose: "kv",
        repeatable: true,
      });
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
    }
  }

  async usage(options?: { readonly fresh?: boolean | undefined }): Promise<StoreUsage | undefined> {
    this.#requireOpen();
    return this.#cluster.usage(options?.fresh === true);
  }

  /** The status of each known server, for people. */
  async status(): Promise<EtcdEndpointStatus[]> {
    this.#requireOpen();
    return this.#cluster.status();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#cluster.close();
    this.#watches.close();
    this.#leases.close();
    await this.#caller.close();
    this.#pool.close();
  }

  #requireOpen(): void {
    if (this.#closing !== undefined) throw new StoreClosedError();
  }

  #readKey(key: string, revision: Revision): Promise<RangePage> {
    return this.#reader.read({ key: key === "" ? ANY_KEY : key, revision }, {});
  }

  /** Shows that the cluster answers, and that the connection is proven. */
  async #readAny(): Promise<void> {
    await this.#readKey(ANY_KEY, 0).catch((error: unknown) => {
      // Without permission to read this key, the user has still been authenticated.
      if (kindBehind(error) !== "denied") throw error;
    });
  }

  /** A positive 64-bit number. It is chosen here, so that repeating the request is harmless. */
  #newLeaseId(): LeaseId {
    const id = String(BigInt.asUintN(63, BigInt(`0x${this.#random.hex(8)}`)));
    return isLeaseId(id) ? id : "1";
  }
}
