/**
 * # Finding the quota of a server
 *
 * Servers from 3.6 on report it in their status, and older ones in their metrics. A server that
 * reports none now has the one that it reported last, or else that of another member. A quota in
 * the store URL can only lower a reported one.
 *
 * Without any of these, etcd's default is assumed, unless a member's file has outgrown it. The
 * source is returned so that a display can say so.
 *
 * The metrics are long, and a quota changes only with a restart of the server: so they are read
 * once per {@link KNOWN_MS}. After a failure, and while the server is half full, so that an
 * operator may raise its quota, they are read once per {@link UNKNOWN_MS}.
 */

import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Endpoint, EndpointPool } from "./endpoints.ts";
import { readMetrics } from "./metrics.ts";
import type { StatusResponse } from "./proto/generated/etcd.ts";

const KNOWN_MS = 600_000;
const UNKNOWN_MS = 60_000;
/** etcd's default quota. */
const DEFAULT_BYTES = 2 * 1024 ** 3;
/** A compaction may enlarge a file beyond its quota, but not to this multiple of it. */
const OVERSHOOT_MAX = 1.1;

/** The metric that contains the quota. */
export const QUOTA_METRIC = "etcd_server_quota_backend_bytes";

/** The size at which a server stops accepting writes. */
export interface Quota {
  /** `undefined` if the quota is turned off, or is only known to exceed the assumed one. */
  readonly bytes: number | undefined;
  /** Where the number comes from; `"assumed"`: it is etcd's default. */
  readonly source: "url" | "server" | "assumed";
}

type Status = Pick<StatusResponse, "dbSize" | "dbSizeInUse" | "dbSizeQuota" | "errors">;

/** Finds and caches the quotas of servers. */
export class QuotaReader {
  readonly #pool: Pick<EndpointPool, "usable">;
  readonly #clock: Clock;
  readonly #tls: TlsFiles | undefined;
  /** The quota in the store URL, if it has one. */
  readonly #configuredBytes: number | undefined;
  /** The last read of each server's metrics, which yields nothing if it has failed. */
  readonly #reads = new Map<
    Endpoint,
    { readonly quota: Promise<Quota | undefined>; readonly readAt: number }
  >();
  /** What each server has reported last, the most recent report at the end. */
  readonly #reported = new Map<Endpoint, Quota>();
  #isDefaultOutgrown = false;

  constructor(
    pool: Pick<EndpointPool, "usable">,
    options: { clock: Clock; tls: TlsFiles | undefined; given: number | undefined },
  ) {
    this.#pool = pool;
    this.#clock = options.clock;
    this.#tls = options.tls;
    this.#configuredBytes = options.given;
  }

  /** The quota of a server that has answered with this status. Never rejects. */
  async of(endpoint: Endpoint, status: Status): Promise<Quota> {
    if (status.dbSizeQuota !== 0) this.#note(endpoint, status.dbSizeQuota);
    else await this.#fromMetrics(endpoint, status.dbSizeInUse);
    const given = this.#configuredBytes;
    if (given === undefined && this.#reported.size === 0) await this.#askAnyMember();

    const reported = this.#reported.get(endpoint) ?? [...this.#reported.values()].at(-1);
    if (given !== undefined && given <= (reported?.bytes ?? Infinity)) {
      return { bytes: given, source: "url" };
    }
    return reported ?? this.#assume(status);
  }

  /** Resolves when some member has reported its quota, or all have failed to. */
  async #askAnyMember(): Promise<void> {
    const reads = this.#pool.usable.map(async (member) => {
      if (!(await this.#fromMetrics(member, 0))) throw new Error("It reports no quota.");
    });
    await Promise.any(reads).catch(() => {});
  }

  #assume({ dbSize, errors }: Status): Quota {
    if (dbSize > DEFAULT_BYTES) {
      const hasAlarm = errors.some((error) => error.includes("NOSPACE"));
      const confirmsDefault = hasAlarm && dbSize < OVERSHOOT_MAX * DEFAULT_BYTES;
      this.#isDefaultOutgrown = !confirmsDefault;
    }
    return { bytes: this.#isDefaultOutgrown ? undefined : DEFAULT_BYTES, source: "assumed" };
  }

  /** Reads a server's metrics, unless the last read is recent enough. */
  async #fromMetrics(endpoint: Endpoint, usedBytes: number): Promise<Quota | undefined> {
    const now = this.#clock.monotonic();
    const last = this.#reads.get(endpoint);
    if (last && last.readAt + KNOWN_MS > now) {
      const quota = await last.quota;
      const mayChange = !quota || usedBytes > (quota.bytes ?? Infinity) / 2;
      if (!mayChange || last.readAt + UNKNOWN_MS > now) return quota;
    }
    const read = () => this.#read(endpoint);
    // The first read is tried twice, because there may be nothing but the guess to fall back on.
    const quota = last ? read() : read().then((first) => first ?? read());
    this.#reads.set(endpoint, { quota, readAt: now });
    return quota;
  }

  async #read(endpoint: Endpoint): Promise<Quota | undefined> {
    const metrics = await readMetrics(endpoint, this.#tls).catch(() => undefined);
    const bytes = metrics?.number(QUOTA_METRIC);
    return bytes === undefined ? undefined : this.#note(endpoint, bytes);
  }

  #note(endpoint: Endpoint, reportedBytes: number): Quota {
    const quota = fromServer(reportedBytes);
    this.#reported.delete(endpoint);
    this.#reported.set(endpoint, quota);
    return quota;
  }
}

/** etcd reads 0 as its default, and a negative number as no quota. */
function fromServer(bytes: number): Quota {
  return { bytes: bytes < 0 ? undefined : bytes || DEFAULT_BYTES, source: "server" };
}
