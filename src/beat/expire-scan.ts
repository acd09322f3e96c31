/**
 * Reads the index `expire/`, which lists ended tasks by the minute in which their retention runs
 * out. The Beat's loops use it to remove expired tasks and to count the retained ones.
 *
 * On etcd, a read costs as much as its whole key range, whatever its limit, and writes wait
 * meanwhile. So the scan reads one minute at a time where there are entries. Over empty stretches
 * it doubles its step, and only probes each range for its first entry.
 */

import { MINUTE_MS } from "../base/time/minute.ts";
import { PageReader } from "../store/page-reader.ts";
import { type KeyRange, pagesOf } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { expireBetween, expireOf, expireRange, expireTime } from "../task/keys/keyspace.ts";

/**
 * Yields pages of the entries for the minutes in [`fromMs`, `untilMs`). Without `fromMs`, it first
 * searches the whole index before `untilMs` for the earliest entry.
 *
 * If `withSteps` is true, it reads only the entries of tasks with steps; if false, only the
 * others; by default both.
 */
export async function* scanExpire(
  store: Store,
  fromMs: number | undefined,
  untilMs: number,
  withSteps?: boolean,
): AsyncGenerator<readonly Entry[], void> {
  let cursorMs = fromMs ?? (await firstMinute(store, expireRange(untilMs)));
  for (let stepMs = MINUTE_MS; cursorMs !== undefined && cursorMs < untilMs;) {
    const toMs = Math.min(untilMs, cursorMs + stepMs);
    const range = expireBetween(cursorMs, toMs);
    if (toMs - cursorMs > MINUTE_MS) {
      const found = await firstMinute(store, range);
      stepMs = found === undefined ? stepMs * 2 : MINUTE_MS;
      cursorMs = found ?? toMs;
      continue;
    }
    let empty = true;
    for (const each of withSteps === undefined ? [range] : expireOf(cursorMs, withSteps)) {
      for await (const { entries } of pagesOf(new PageReader(store), each)) {
        if (entries.length === 0) break;
        empty = false;
        yield entries;
      }
    }
    stepMs = empty ? stepMs * 2 : MINUTE_MS;
    cursorMs = toMs;
  }
}

/** The minute of the first entry in the range. Keys that are not ours are passed over. */
async function firstMinute(store: Store, range: KeyRange): Promise<number | undefined> {
  for await (const { entries } of pagesOf(new PageReader(store), range)) {
    for (const { key } of entries) {
      const minute = expireTime(key);
      if (minute !== undefined) return minute;
    }
  }
  return undefined;
}
