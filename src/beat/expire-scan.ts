import { MINUTE_MS } from "../base/time/minute.ts";
import { PageReader } from "../store/page-reader.ts";
import { type KeyRange, pagesOf } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { expireBetween, expireOf, expireRange, expireTime } from "../task/keys/keyspace.ts";

/**
 * Reads the index of ended tasks (`expire/`) for the minutes in [`fromMs`, `untilMs`), in pages.
 *
 * On etcd a read costs its whole interval, whatever its limit, and other writes wait meanwhile. So
 * an interval is one minute where there are entries, and doubles where there are none; only without
 * `fromMs` is the first one everything before `untilMs`. Keys that are not ours are passed over.
 * `withSteps`: only those of tasks with steps are read, or only all others.
 */
export async function* scanExpire(
  store: Store,
  fromMs: number | undefined,
  untilMs: number,
  withSteps?: boolean,
): AsyncGenerator<readonly Entry[], void> {
  let at = fromMs ?? (await firstMinute(store, expireRange(untilMs)));
  for (let stepMs = MINUTE_MS; at !== undefined && at < untilMs; ) {
    const toMs = Math.min(untilMs, at + stepMs);
    const range = expireBetween(at, toMs);
    if (toMs - at > MINUTE_MS) {
      const found = await firstMinute(store, range);
      stepMs = found === undefined ? stepMs * 2 : MINUTE_MS;
      at = found ?? toMs;
      continue;
    }
    let empty = true;
    for (const each of withSteps === undefined ? [range] : expireOf(at, withSteps)) {
      for await (const { entries } of pagesOf(new PageReader(store), each)) {
        if (entries.length === 0) break;
        empty = false;
        yield entries;
      }
    }
    stepMs = empty ? stepMs * 2 : MINUTE_MS;
    at = toMs;
  }
}

async function firstMinute(store: Store, range: KeyRange): Promise<number | undefined> {
  for await (const { entries } of pagesOf(new PageReader(store), range)) {
    for (const { key } of entries) {
      const minute = expireTime(key);
      if (minute !== undefined) return minute;
    }
  }
  return undefined;
}
