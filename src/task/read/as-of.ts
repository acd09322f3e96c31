/**
 * Reads of the past. The store's history has every revision of the last minutes, and the heartbeats
 * that the Beat writes every 10 s give their times.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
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
 * 10 s: a `Date`, text in ISO 8601, or how long ago, such as `"5m"`.
 */
export type PastMoment = Revision | Date | string;

/** The option of reads that can show the past. */
export interface AtOption {
  /** Default: now. The store's history reaches back for some minutes. */
  readonly at?: PastMoment;
}

const HEARTBEAT = heartbeatKey(PREFIX.task);

/**
 * The store as it was at that moment; the store itself without `at`. Reads throw a HistoryLostError
 * (`HISTORY_LOST`) when the history does not reach back that far. None begins once `signal` has
 * aborted.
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
 * The last revision before the first heartbeat after a time, found by binary search. Whether the
 * history reaches back to a revision is known only when it is read.
 */
async function revisionAt(store: Store, ms: number): Promise<Revision> {
  const { entries, revision } = await readHeartbeat(store);
  const [latest] = entries;
  if (!latest || timeIn(latest) <= ms) return revision;
  let after = latest;
  let before = 0;
  let isKnown = false;
  while (after.modRevision - before > 1) {
    const middle = Math.floor((before + after.modRevision) / 2);
    const heartbeat = await heartbeatAt(store, middle);
    if (typeof heartbeat === "object" && timeIn(heartbeat) > ms) after = heartbeat;
    else {
      before = middle;
      isKnown = heartbeat !== "lost";
    }
  }
  if (isKnown) return after.modRevision - 1;
  const since = new Date(timeIn(after)).toISOString();
  throw new HistoryLostError(`The store's history only goes back to ${since}.`, before);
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
