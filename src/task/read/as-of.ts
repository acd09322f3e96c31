/**
 * Implements the option `at` of reads, which shows the store as it was at an earlier moment.
 *
 * A store can be read at any revision of the last minutes, but revisions have no timestamps. To
 * turn a time into a revision, this file uses the *heartbeat*: a key that the leading Beat rewrites
 * with its current time every 10 s.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Instant } from "../../base/time/date.ts";
import type { Duration } from "../../base/time/duration.ts";
import { momentMs } from "../../base/time/moment.ts";
import { decodeJson } from "../../base/values/json.ts";
import { requireInteger } from "../../base/values/options.ts";
import { BoundedStore } from "../../store/bounded-store.ts";
import { PastStore } from "../../store/past-store.ts";
import { keyRange } from "../../store/range.ts";
import type { Entry, RangePage, Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { sameView, type ViewOf } from "../../store/views.ts";
import { PREFIX } from "../keys/families.ts";
import { heartbeatKey } from "../keys/keyspace.ts";
import { currentRevision } from "./current-revision.ts";

/**
 * The moment in the past to read: a revision, such as that of another page, or a time, to within
 * 10 s: an instant, or how long ago, such as `"5m"`.
 */
export type PastMoment = Revision | Instant | Duration;

/** The option of reads that can show the past. */
export interface AtOption {
  /** Default: now. The store's history reaches back for some minutes. */
  readonly at?: PastMoment | undefined;
}

const HEARTBEAT = heartbeatKey(PREFIX.task);

/**
 * A view of the store as it was at `at`; without `at`, of the present. Its reads throw a
 * HistoryLostError (`HISTORY_LOST`) if the history does not reach back that far. No read begins
 * once `signal` has aborted.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `at` is not a moment.
 */
export function storeAsOf<S extends Store>(
  present: S,
  clock: Clock,
  at: PastMoment | undefined,
  signal?: AbortSignal,
): ViewOf<S> {
  const store = signal ? new BoundedStore(present, signal) : present;
  if (at === undefined) return sameView(present, store);
  if (typeof at === "number") {
    const revision = requireInteger("at", at, 1, Number.MAX_SAFE_INTEGER);
    return sameView(present, new PastStore(store, () => requirePast(store, revision)));
  }
  const ms = momentMs("at", at, clock.now());
  return sameView(present, new PastStore(store, () => revisionAt(store, ms)));
}

async function requirePast(store: Store, revision: Revision): Promise<Revision> {
  const newest = await currentRevision(store);
  if (revision <= newest) return revision;
  throw new InvalidOptionsError(
    `at must be a time or an existing revision (at most ${newest}); got ${revision}.`,
  );
}

/**
 * The revision for a time: the last one before the first heartbeat that is later than `ms`. A
 * binary search over revisions finds it. A revision that the store has already discarded counts as
 * too early. If the search ends on such a revision, the history is too short, and this throws.
 */
async function revisionAt(store: Store, ms: number): Promise<Revision> {
  const { entries, revision } = await readHeartbeat(store);
  const [latest] = entries;
  if (!latest || timeIn(latest) <= ms) return revision;
  let laterHeartbeat = latest;
  let earlierRevision = 0;
  let isEarlierInHistory = false;
  while (laterHeartbeat.modRevision - earlierRevision > 1) {
    const middle = Math.floor((earlierRevision + laterHeartbeat.modRevision) / 2);
    const heartbeat = await heartbeatAt(store, middle);
    if (typeof heartbeat === "object" && timeIn(heartbeat) > ms) laterHeartbeat = heartbeat;
    else {
      earlierRevision = middle;
      isEarlierInHistory = heartbeat !== "lost";
    }
  }
  if (isEarlierInHistory) return laterHeartbeat.modRevision - 1;
  const since = new Date(timeIn(laterHeartbeat)).toISOString();
  throw new HistoryLostError(`The store's history only goes back to ${since}.`, earlierRevision);
}

async function heartbeatAt(store: Store, revision: Revision): Promise<Entry | "none" | "lost"> {
  try {
    return (await readHeartbeat(store, revision)).entries[0] ?? "none";
  } catch (error) {
    if (error instanceof HistoryLostError) return "lost";
    throw error;
  }
}

function readHeartbeat(store: Store, revision?: Revision): Promise<RangePage> {
  return store.range(keyRange(HEARTBEAT), { limit: 1, ...(revision && { revision }) });
}

/** The leader's time when it wrote a heartbeat. */
function timeIn({ value }: Entry): number {
  const { at } = Object(decodeJson(value)) as { readonly at?: unknown };
  return typeof at === "number" ? at : 0;
}
