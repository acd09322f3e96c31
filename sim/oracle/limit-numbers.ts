import type { WatchEvent } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey } from "../../src/task/keys/keyspace.ts";
import { LIMITS_RANGE } from "../../src/task/keys/limit-keys.ts";
import type {
  LimitNumber,
  LimitRecord,
  LimitSettings,
} from "../../src/task/records/limit-record.ts";
import { decodeLimit } from "../../src/task/records/limit-record.ts";

/** The stored settings of limits. */
export class LimitNumbers {
  readonly #settings = new Map<string, LimitSettings>();

  /** Applies an event if it concerns settings. */
  apply(event: WatchEvent): void {
    if (!event.key.startsWith(LIMITS_RANGE.start) || isHeartbeatKey(event.key)) return;
    const name = nameOfKey(event.key);
    if (event.type === "put") this.#settings.set(name, decodeLimit(event.entry.value));
    else this.#settings.delete(name);
  }

  /** The number in force for a limit. */
  of(limit: LimitRecord): LimitNumber {
    const settings = this.#settings.get(limit.name);
    return settings?.keys?.[limit.key ?? ""] ?? settings ?? limit;
  }

  /** Whether the limit is paused at this time. */
  isPaused({ name, key = "" }: LimitRecord, now: number): boolean {
    const { paused = {} } = this.#settings.get(name) ?? {};
    const holds = [paused[""], paused[key]].filter((pause) => pause !== undefined);
    return holds.some(({ until = Number.POSITIVE_INFINITY }) => until > now);
  }
}
