/**
 * A list first reads only keys, to find candidates. This then reads their records and applies the
 * filter, in growing batches, so that it downloads little more than the page needs.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import { type KeyRange, sizeOf, withoutValue } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { taskRange } from "../keys/keyspace.ts";
import { readTaskStates } from "../read/read-states.ts";
import { BYTES_PER_KEY, readTasks, type TaskEntries, type TasksRead } from "../read/read-tasks.ts";
import { joinTask, readOr } from "../read/task-reader.ts";
import { viewOf } from "../read/view.ts";
import { decodeState } from "../records/decode.ts";
import { type Listed, type Listing, unlessLarge } from "./listing.ts";

/** The size of a batch: at first, at most while tasks are large, and at most. */
const BATCH = { first: 8, large: 32, most: 256 };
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

/** What the records of a candidate have shown. */
export interface CheckedTask {
  /** Absent if the task is gone, or its state has ruled it out. */
  readonly createdAt?: number;
  /** Set if it matches the filter. */
  readonly match?: Pick<Listed, "task"> | undefined;
  /** The bytes that were read, in keys of the usual size. */
  readonly cost: number;
}

/** The tasks of one read of keys. */
export function candidatesOf({ groups }: Pick<TasksRead, "groups">): ListCandidate[] {
  // A store that ignores `keysOnly` has sent values, which are too large to hold.
  return groups.map(({ id, entries }, index) => ({
    id,
    entries: entries.map(withoutValue),
    follows: groups[index - 1]?.id,
  }));
}

/** Checks the candidates of one call, each only once. */
export class CandidateReader {
  readonly #listing: Listing;
  readonly #checked = new Map<string, CheckedTask>();
  #batchSize = BATCH.first;
  #areLarge = false;

  constructor(listing: Listing) {
    this.#listing = listing;
  }

  /** Whether tasks are so large that a filter by state should not read their specs. */
  get readsStatesFirst(): boolean {
    return this.#areLarge && this.#listing.states !== undefined;
  }

  /** Notes the size of whole tasks. */
  weigh({ groups }: TasksRead): void {
    const bytes = sizeOf(groups.flatMap(({ entries }) => entries));
    this.#areLarge ||= bytes > COSTLY_BYTES * groups.length;
  }

  /** Yields each candidate in order. It reads further ahead the more of them are taken. */
  async *check<Given extends ListCandidate>(
    candidates: readonly Given[],
  ): AsyncGenerator<Given & CheckedTask, void> {
    for (let from = 0; from < candidates.length; ) {
      const batch = candidates.slice(from, from + this.#batchSize);
      const unread = batch.filter(({ id }) => !this.#checked.has(id));
      const wanted = this.readsStatesFirst ? await this.#inWantedState(unread) : unread;
      const read = (range: KeyRange, store: Store) => this.#read(store, range);
      await readBounded(this.#listing.store, rangesOf(wanted), read, READS_AT_ONCE);
      const checked = batch.map((each) => ({ ...each, cost: 0, ...this.#checked.get(each.id) }));
      yield* checked;
      from += batch.length;
      this.#adaptTo(checked);
    }
  }

  #adaptTo(last: readonly CheckedTask[]): void {
    const bytes = BYTES_PER_KEY * last.reduce((sum, { cost }) => sum + cost, 0);
    const fitting = Math.ceil((last.length * AHEAD_BYTES) / bytes);
    const most = this.#areLarge ? BATCH.large : BATCH.most;
    this.#batchSize = Math.min(Math.max(this.#batchSize, 2 * last.length), fitting, most);
  }

  async #inWantedState(batch: readonly ListCandidate[]) {
    const { store, states = [] } = this.#listing;
    const verdicts = await readTaskStates(store, batch, (entry, id) => {
      if (!entry) return states.includes("pending") || states.includes("scheduled");
      this.#checked.set(id, { cost: sizeOf([entry]) / BYTES_PER_KEY });
      const record = readOr(entry, decodeState);
      return record !== undefined && states.includes(record.state);
    });
    return batch.filter((_, index) => verdicts[index]);
  }

  async #read(store: Store, range: KeyRange): Promise<void> {
    for (let rest: KeyRange | undefined = range; rest; ) {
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

/** One range for each run of adjacent tasks. */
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
