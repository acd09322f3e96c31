import type { Clock } from "../../base/time/clock.ts";
import { inRange, type KeyRange, prefixRange } from "../../store/range.ts";
import { type Replayed, replay } from "../../store/replay.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { parseTaskKey } from "../keys/keyspace.ts";
import { currentRevision } from "../read/current-revision.ts";
import { groupsOf, KEYS_READ_MAX, type TaskEntries } from "../read/read-tasks.ts";

/** Revisions to replay first, and the factor by which more are replayed if these were too few. */
const REVISIONS_FIRST = 100;
const GROWTH = 4;
/** All keys: the newest revision changed one of them, which marks the end of the replay. */
const EVERYTHING = prefixRange("");
/**
 * Only on an etcd that others use as well: the newest revision may be theirs, and then a watch of
 * our namespace does not deliver it. In that case the replay ends after this much silence.
 */
const SILENCE_MS = 5_000;

/** Recently created tasks. */
export interface Created {
  /** Those that still exist, sorted by id. */
  readonly groups: readonly TaskEntries[];
  readonly revision: Revision;
}

/**
 * Finds the most recently created tasks of a range by replaying the store's history, each time from
 * further back, until the history ends or one call has read enough.
 */
export async function* replayCreated(
  store: Store,
  clock: Clock,
  range: KeyRange,
): AsyncGenerator<Created, void> {
  const revision = await currentRevision(store);
  for (let revisions = REVISIONS_FIRST, changes = 0; changes * GROWTH < KEYS_READ_MAX; ) {
    const wanted = Math.max(0, revision - revisions);
    const asked = { after: wanted, until: revision, silenceMs: SILENCE_MS };
    const replayed = await replay(store, clock, EVERYTHING, asked);
    yield { groups: createdIn(range, replayed), revision };
    if (replayed.after > wanted || replayed.after === 0) return;
    changes = replayed.events.length;
    revisions *= GROWTH;
  }
}

/** The tasks created after a revision; for older ones the history has only their changes. */
function createdIn(range: KeyRange, { after, events }: Replayed): TaskEntries[] {
  const entries = new Map<string, Entry>();
  for (const event of events.filter(({ key }) => inRange(range, key))) {
    if (event.type === "put") entries.set(event.key, event.entry);
    else entries.delete(event.key);
  }
  const sorted = [...entries.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
  return groupsOf(sorted).filter((group) =>
    group.entries.some(
      ({ key, createRevision }) => createRevision > after && parseTaskKey(key)?.part === "spec",
    ),
  );
}
