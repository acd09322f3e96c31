/**
 * Applies a list's filter to tasks of which only the keys have been read so far (*candidates*).
 *
 * `by-state.ts` and `latest.ts` first read keys without values, which is cheap, and pass the tasks
 * that they find to a {@link CandidateReader}. It reads their records in batches that start small
 * and grow, so that it downloads little more than the page needs. If tasks are large and the filter
 * names states, it reads each task's state first, and skips the rest of a task in another state.
 */
import { readBounded } from "../../../store/bounded-reads.ts";
import { type KeyRange, sizeOf, withoutValue } from "../../../store/range.ts";
import type { Store } from "../../../store/store.ts";
import { taskRange } from "../../keys/keyspace.ts";
import { readTaskStates } from "../../read/read-states.ts";
import {
  BYTES_PER_KEY,
  readTasks,
  type TaskEntries,
  type TasksRead,
} from "../../read/read-tasks.ts";
import { joinTask, readOr } from "../../read/task-reader.ts";
import { viewOf } from "../../read/view.ts";
import { decodeState } from "../../records/decode.ts";
import { type Listed, type Listing, unlessLarge } from "../listing.ts";

/** Tasks per batch: at first, at most while tasks are large, and at most otherwise. */
const BATCH_SIZE = { first: 8, large: 32, most: 256 };
/** About the most that is read ahead, once the size of tasks is known. */
const AHEAD_BYTES = 4_194_304;
const READS_AT_ONCE = 64;
/** From this size on, downloading a task costs more than a further read for its state. */
const COSTLY_BYTES = 2_048;

/** A task of which only the keys are known. */
export interface ListCandidate extends TaskEntries {
  /** The id of the task before it in the store. Neighbours share a read. */
  readonly follows?: string | undefined;
}

/** The result of reading a candidate's records and applying the filter. */
export interface CheckedTask {
  /** Absent if the task is gone, or its state has ruled it out. */
  readonly createdAt?: number;
  /** Set if the task matches the filter. It contains the task, unless that is large. */
  readonly match?: Pick<Listed, "task"> | undefined;
  /** The bytes that were read, divided by `BYTES_PER_KEY`: a list measures its reads in keys. */
  readonly cost: number;
}

/** Turns the result of a keys-only read into candidates. */
export function candidatesOf({ groups }: Pick<TasksRead, "groups">): ListCandidate[] {
  // A store that ignores `keysOnly` has sent the values too. Drop them, to bound memory.
  return groups.map(({ id, entries }, index) => ({
    id,
    entries: entries.map(withoutValue),
    follows: groups[index - 1]?.id,
  }));
}

/** Checks the candidates of one list call. Results are cached, so no task is read twice. */
export class CandidateReader {
  readonly #listing: Listing;
  readonly #checked = new Map<string, CheckedTask>();
  #batchSize = BATCH_SIZE.first;
  #areTasksLarge = false;

  constructor(listing: Listing) {
    this.#listing = listing;
  }

  /** Whether tasks are so large that a filter by state should not read their specs. */
  get readsStatesFirst(): boolean {
    return this.#areTasksLarge && this.#listing.states !== undefined;
  }

  /** Notes from a read of whole tasks whether tasks are large on average. */
  weigh({ groups }: TasksRead): void {
    const bytes = sizeOf(groups.flatMap(({ entries }) => entries));
    this.#areTasksLarge ||= bytes > COSTLY_BYTES * groups.length;
  }

  /**
   * Yields each candidate in order, with the result of its check. The more of them the caller
   * consumes, the further this reads ahead.
   */
  async *check<Given extends ListCandidate>(
    candidates: readonly Given[],
  ): AsyncGenerator<Given & CheckedTask, void> {
    for (let from = 0; from < candidates.length;) {
      const batch = candidates.slice(from, from + this.#batchSize);
      const unread = batch.filter(({ id }) => !this.#checked.has(id));
      const wanted = this.readsStatesFirst ? await this.#filterByState(unread) : unread;
      const read = (range: KeyRange, store: Store) => this.#read(store, range);
      await readBounded(this.#listing.store, rangesOf(wanted), read, READS_AT_ONCE);
      const checked = batch.map((each) => ({ ...each, cost: 0, ...this.#checked.get(each.id) }));
      yield* checked;
      from += batch.length;
      this.#resizeBatchAfter(checked);
    }
  }

  /** Doubles the batch size, as far as `AHEAD_BYTES` and `BATCH_SIZE` allow. */
  #resizeBatchAfter(last: readonly CheckedTask[]): void {
    const bytes = BYTES_PER_KEY * last.reduce((sum, { cost }) => sum + cost, 0);
    const fitting = Math.ceil((last.length * AHEAD_BYTES) / bytes);
    const most = this.#areTasksLarge ? BATCH_SIZE.large : BATCH_SIZE.most;
    this.#batchSize = Math.min(Math.max(this.#batchSize, 2 * last.length), fitting, most);
  }

  async #filterByState(batch: readonly ListCandidate[]) {
    const { store, states = [] } = this.#listing;
    const verdicts = await readTaskStates(store, batch, (entry, id) => {
      // A task without a state record has never been taken, so it is pending or scheduled.
      if (!entry) return states.includes("pending") || states.includes("scheduled");
      this.#checked.set(id, { cost: sizeOf([entry]) / BYTES_PER_KEY });
      const record = readOr(entry, decodeState);
      return record !== undefined && states.includes(record.state);
    });
    return batch.filter((_, index) => verdicts[index]);
  }

  /** Reads all tasks in the range, applies the filter, and caches the results. */
  async #read(store: Store, range: KeyRange): Promise<void> {
    for (let rest: KeyRange | undefined = range; rest;) {
      const read: TasksRead = await readTasks(store, rest);
      this.weigh(read);
      for (const { id, entries } of read.groups) {
        const task = joinTask(entries, read.revision);
        if (!task) continue;
        this.#checked.set(id, {
          createdAt: task.spec.createdAt,
          match: this.#listing.fits(task, viewOf(task)) ? unlessLarge(task) : undefined,
          cost: sizeOf(entries) / BYTES_PER_KEY,
        });
      }
      rest = read.rest;
    }
  }
}

/** The key ranges of these candidates. Tasks that are adjacent in the store share one range. */
function rangesOf(candidates: readonly ListCandidate[]): KeyRange[] {
  const sorted = candidates
    .map(({ id, follows }) => ({ id, follows, range: taskRange(id) }))
    .sort((a, b) => (a.range.start < b.range.start ? -1 : 1));
  const ranges: KeyRange[] = [];
  for (const [index, { follows, range }] of sorted.entries()) {
    const before = follows === sorted[index - 1]?.id ? ranges.pop() : undefined;
    ranges.push({ start: (before ?? range).start, end: range.end });
  }
  return ranges;
}
