import type { WatchEvent } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey } from "../../src/task/keys/keyspace.ts";
import { LIMITS_RANGE } from "../../src/task/keys/limit-keys.ts";
import { decodeLimit } from "../../src/task/records/decode-limit.ts";
import type {
  LimitNumber,
  LimitRecord,
  LimitSettings,
} from "../../src/task/records/limit-record.ts";

interface Since {
  readonly revision: number;
  readonly settings: LimitSettings | undefined;
}

/** A limit, and the number that its tasks declare. */
type Asked = Pick<LimitRecord, "name" | "key"> & Partial<LimitNumber>;

/** The settings of limits since the first revision. */
export class LimitNumbers {
  readonly #told = new Map<string, Since[]>();

  /** Applies an event if it concerns settings. */
  apply(revision: number, event: WatchEvent): void {
    if (!event.key.startsWith(LIMITS_RANGE.start) || isHeartbeatKey(event.key)) return;
    const name = nameOfKey(event.key);
    const settings = event.type === "put" ? decodeLimit(event.entry.value) : undefined;
    this.#told.set(name, [...(this.#told.get(name) ?? []), { revision, settings }]);
  }

  /** The number in force for a limit. */
  of(limit: LimitRecord): LimitNumber {
    return numberIn(this.#told.get(limit.name)?.at(-1), limit) ?? limit;
  }

  /** The highest number and the shortest period in force since a revision. */
  loosest(limit: Asked | undefined, since: number): LimitNumber | undefined {
    const told = limit ? (this.#told.get(limit.name) ?? []) : [];
    const from = told.findLastIndex(({ revision }) => revision < since);
    const held = told.slice(Math.max(0, from)).map((each) => numberIn(each, limit as Asked));
    const own = limit?.count === undefined ? undefined : (limit as LimitNumber);
    const numbers = [...held, ...(from < 0 ? [own] : [])].map((each) => each ?? own);
    const known = numbers.filter((each) => each !== undefined);
    if (known.length === 0) return undefined;
    const perMs = Math.min(...known.map((each) => each.perMs ?? Number.POSITIVE_INFINITY));
    const count = Math.max(...known.map((each) => each.count));
    return Number.isFinite(perMs) ? { count, perMs } : { count };
  }

  /** When the number in force was set. */
  changedAt({ name }: Asked): number {
    return this.#told.get(name)?.at(-1)?.revision ?? 0;
  }

  /** Whether the limit is paused at this time. */
  isPaused({ name, key = "" }: Asked, now: number): boolean {
    const { paused = {} } = this.#told.get(name)?.at(-1)?.settings ?? {};
    const holds = [paused[""], paused[key]].filter((pause) => pause !== undefined);
    return holds.some(({ until = Number.POSITIVE_INFINITY }) => until > now);
  }
}

function numberIn(since: Since | undefined, { key = "" }: Asked): LimitNumber | undefined {
  const { settings } = since ?? {};
  return settings?.keys?.[key] ?? settings;
}
