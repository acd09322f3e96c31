/**
 * # Finding the quota of a server
 *
 * A quota in the store URL takes precedence. Otherwise servers from 3.6 on report it in their
 * status, and older ones in their metrics. If neither is available etcd's default is assumed, and
 * the source is returned so that a display can say so.
 *
 * The metrics are long, and a quota changes only with a restart of the server: so they are read
 * once per {@link KNOWN_MS}. After a failure, and while the server is half full, so that an
 * operator may raise its quota, they are read once per {@link UNKNOWN_MS}.
 */

import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Endpoint } from "./endpoints.ts";
import { readMetrics } from "./metrics.ts";

const KNOWN_MS = 600_000;
const UNKNOWN_MS = 60_000;
/** etcd's default quota. */
const DEFAULT_BYTES = 2 * 1024 ** 3;

/** The metric that contains the quota. */
export const QUOTA_METRIC = "etcd_server_quota_backend_bytes";

/** The size at which a server stops accepting writes. */
export interface Quota {
  /** `undefined` if the quota is turned off. */
  readonly bytes: number | undefined;
  /** Where the number comes from; `"assumed"`: it is etcd's default. */
  readonly source: "url" | "server" | "assumed";
}

/** Finds and caches the quotas of servers. */
export class QuotaReader {
  readonly #clock: Clock;
  readonly #tls: TlsFiles | undefined;
  /** The quota in the store URL, if it has one. */
  readonly #configuredBytes: number | undefined;
  /** The result of the last read of each server's metrics. */
  readonly #cache = new Map<
    Endpoint,
    { readonly quota: Promise<Quota>; readonly readAt: number }
  >();

  constructor(options: { clock: Clock; tls: TlsFiles | undefined; given: number | undefined }) {
    this.#clock = options.clock;
    this.#tls = options.tls;
    this.#configuredBytes = options.given;
  }

  /** The quota of a server. `reported` is from its status, and 0 before 3.6. Never rejects. */
  async of(endpoint: Endpoint, reported: number, usedBytes = 0): Promise<Quota> {
    if (this.#configuredBytes !== undefined) return { bytes: this.#configuredBytes, source: "url" };
    if (reported !== 0) return fromServer(reported);
    const now = this.#clock.monotonic();
    const known = this.#cache.get(endpoint);
    if (known && known.readAt + KNOWN_MS > now) {
      const quota = await known.quota;
      const mayChange = quota.source === "assumed" || usedBytes > (quota.bytes ?? Infinity) / 2;
      if (!mayChange || known.readAt + UNKNOWN_MS > now) return quota;
    }
    const quota = this.#read(endpoint);
    this.#cache.set(endpoint, { quota, readAt: now });
    return quota;
  }

  async #read(endpoint: Endpoint): Promise<Quota> {
    const metrics = await readMetrics(endpoint, this.#tls).catch(() => undefined);
    const bytes = metrics?.number(QUOTA_METRIC);
    return bytes === undefined ? ASSUMED : fromServer(bytes);
  }
}

const ASSUMED: Quota = { bytes: DEFAULT_BYTES, source: "assumed" };

/** etcd reads 0 as its default, and a negative number as no quota. */
function fromServer(bytes: number): Quota {
  return { bytes: bytes < 0 ? undefined : bytes || DEFAULT_BYTES, source: "server" };
}
