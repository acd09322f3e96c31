import { type Duration, durationMs } from "../base/time/duration.ts";
import { requireKnownKeys } from "../base/values/options.ts";
import { LEASE_TTL_MS_MAX } from "../store/limits.ts";

/** Options of a Beat. */
export interface BeatOptions {
  /** Time until another process takes over after the leader has died, 2 s to 1 h. Default 5 s. */
  readonly leaseTtl?: Duration | undefined;
  /**
   * How much revision history to keep on etcd or PostgreSQL, and how often to compact the rest.
   * 1 min to 1 day, default 3 min; `false` leaves compaction to the operator. On etcd, compaction
   * affects all keys, so the default spares an etcd that others may use until it is half full.
   */
  readonly compaction?: Duration | false | undefined;
}

/** {@link BeatOptions}, validated and with all defaults. */
export interface ResolvedBeatOptions {
  readonly leaseTtlMs: number;
  /** `undefined`: never. */
  readonly compactionMs: number | undefined;
  /** Whether the user has set `compaction`. */
  readonly isCompactionSet?: boolean;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveBeatOptions(given: BeatOptions = {}): ResolvedBeatOptions {
  requireKnownKeys("beat", given, ["leaseTtl", "compaction"]);
  const { leaseTtl = 5_000, compaction = 180_000 } = given;
  return {
    leaseTtlMs: durationMs("leaseTtl", leaseTtl, 2_000, LEASE_TTL_MS_MAX),
    compactionMs:
      compaction === false ? undefined : durationMs("compaction", compaction, 60_000, 86_400_000),
    isCompactionSet: given.compaction !== undefined,
  };
}
