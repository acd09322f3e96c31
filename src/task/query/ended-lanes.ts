/**
 * The ended tasks of a queue, from the index of tasks. Each has an entry of its own there, because
 * it is counted (`broker/moves/expiry.ts`).
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { countIn } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { specAndStateRange } from "../keys/keyspace.ts";
import { byLane, LANE_MS_MAX, laneOf, laneRange, parseByKey } from "../keys/lane-keys.ts";
import type { TaskState } from "../records/state.ts";
import { keysAtEnd, type TimedRange } from "./key-scans.ts";
import { byTime, type TimePosition } from "./listing.ts";
import {
  byRevisions,
  isInScope,
  type QueueScope,
  type SetMember,
  type TaskSet,
} from "./task-set.ts";

const READS_AT_ONCE = 64;

/** The tasks that have ended in these states until `untilMs`, as `lanes` has them. */
export function endedSet(
  scope: QueueScope,
  states: readonly TaskState[],
  untilMs: number = LANE_MS_MAX,
  lanes: Store = scope.store,
): TaskSet {
  const { store, clock, queue } = scope;
  const ranges = states.map((state) => invertedRange(byLane(laneOf(state, queue, queue)), untilMs));
  return {
    async count() {
      const counts = await mapConcurrent(ranges, (range) => countIn(lanes, range));
      return counts.reduce((sum, count) => sum + count, 0);
    },
    async first(count, reverse) {
      const read = (range: TimedRange) =>
        keysAtEnd({ store: lanes, clock }, range, count, !reverse);
      const entries = (await mapConcurrent(ranges, read)).flat();
      const ends = entries
        .flatMap(({ key }) => parseByKey(key) ?? [])
        .filter(({ id }) => isInScope(scope, id));
      const ties = Map.groupBy(ends.sort(byTime), ({ ms }) => ms).values();
      const members = [...ties].flatMap((tied) => inOrderOfEnds(store, tied));
      return reverse ? members.reverse() : members;
    },
  };
}

/** A lane as a range that is sorted by the inverted time in its keys. */
function invertedRange(prefix: string, untilMs: number): TimedRange {
  return {
    ...laneRange(prefix, 0, untilMs),
    lastMs: LANE_MS_MAX,
    floorAt: (inverted) => laneRange(prefix, 0, LANE_MS_MAX - inverted).start,
    timeOf: (key) => LANE_MS_MAX - (parseByKey(key)?.ms ?? 0),
  };
}

/** The tasks of one millisecond. Their own keys give their order, and are read on demand. */
function inOrderOfEnds(store: Store, tied: readonly TimePosition[]): SetMember[] {
  if (tied.length === 1) return tied.map(({ id }) => id);
  const revisionsOf = async ({ id }: TimePosition) => {
    const [spec, state] = (await store.range(specAndStateRange(id), { keysOnly: true })).entries;
    const { modRevision: revision = 0, createRevision: started = 0 } = state ?? {};
    return { id, revision, started, created: spec?.createRevision ?? 0 };
  };
  let sorted: Promise<{ id: string }[]> | undefined;
  return tied.map((_, index) => async () => {
    sorted ??= mapConcurrent(tied, revisionsOf, READS_AT_ONCE).then((ends) =>
      ends.sort(byRevisions),
    );
    return (await sorted)[index]?.id;
  });
}
