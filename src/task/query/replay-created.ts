/**
 * The fallback of `latest.ts`, for when the ids of tasks do not reveal which are newest. A store
 * keeps the changes of the last minutes, and replaying them shows which tasks were just created.
 */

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
/** The replay covers all keys, so that it receives the newest revision and knows when to stop. */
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
 * Yields the most recently created tasks of a range. Each iteration replays more of the history,
 * and includes the tasks of the one before. It ends when the history does, or when the next replay
 * would read too much.
 */
export async function* replayCreated(
  store: Store,
  clock: Clock,
  range: KeyRange,
): AsyncGenerator<Created, void> {
  const revision = await currentRevision(store);
  for (let revisions = REVISIONS_FIRST, changes = 0; changes * GROWTH < KEYS_READ_MAX;) {
    const wanted = Math.max(0, revision - revisions);
    const asked = { after: wanted, until: revision, silenceMs: SILENCE_MS };
    const replayed = await replay(store, clock, EVERYTHING, asked);
    yield { groups: createdIn(range, replayed), revision };
    // The replay began later than asked, or at the very start: there is no older history.
    if (replayed.after > wanted || replayed.after === 0) return;
    changes = replayed.events.length;
    revisions *= GROWTH;
  }
}

/**
 * The tasks whose spec was created in the replayed period. The history has only some records of
 * older tasks, so these are left out.
 */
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
