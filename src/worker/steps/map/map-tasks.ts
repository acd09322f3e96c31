/**
 * Tracks the child tasks of one `ctx.map`: which are still open, and how the others have ended.
 *
 * The store has no counter for a map. Instead, each `read` fetches the children that were open at
 * the last one, and counts those that have ended. The counts can be saved in the map's record as a
 * "tally", so that a replay need not read the ended children again.
 *
 * With the option `chunk`, a child has several inputs, and may succeed although some of them fail.
 * After a manual retry of the workflow, failed children are not counted but listed in `again`. The
 * handler may then pass corrected inputs for them, provided that the other inputs are unchanged.
 */
import { isDeepStrictEqual } from "node:util";
import type { Revision } from "../../../store/store.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import type { TaskFailure } from "../../../task/failure.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { currentState, isUnstarted } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import { atFirstEnd } from "../../../task/steps/first-end.ts";
import {
  chunkKey,
  isSuccessItem,
  type MapTally,
  readAllSteps,
} from "../../../task/steps/step-record.ts";
import type { Engine } from "../engine/step.ts";
import { failureIn } from "./chunk-items.ts";
import { indexInStep, itemsOf, nameOfInput, readMany } from "./map-results.ts";

/** Open tasks with at most this many ended ones between them are read together. */
const GAP_MAX = 50;
/** Most open tasks that a record lists. */
const LISTED_MAX = 100;

/** A task that has not ended, with the revision of its state. */
export interface OpenTask {
  readonly id: string;
  readonly revision: Revision;
}

/** A failure in a map, with the revision of its task's end. */
interface MapFailure {
  readonly error: TaskFailure;
  readonly revision: Revision;
  /** The name of the input, if its chunk has succeeded and so does not show the failure. */
  readonly input?: string;
}

/** What one read has found. */
export interface MapRead {
  readonly open: readonly OpenTask[];
  /** None of the open tasks had ended by this revision. */
  readonly seenAt: Revision;
  /** Whether one of them has not started. */
  readonly hasUnstarted: boolean;
}

/** The tasks of one map. Each is read until it has ended, and then counted. */
export class MapTasks {
  /** The number of inputs of the ended tasks. `failed` counts the failed ones among them. */
  inputs: number;
  failed: number;
  /** The revision and time at which the latest task ended. */
  last: { readonly revision: Revision; readonly time: number } = { revision: 1, time: 0 };
  /** Whether the handler still passes the same inputs for all work that does not run again. */
  isSame = true;
  /** Tasks that failed before a manual retry and have not been started again, in order. */
  readonly again: StoredTask[] = [];
  readonly #engine: Engine;
  readonly #key: string;
  /** The indexes below `#createdCount` of the tasks that have not been seen to end. */
  readonly #open: Set<number>;
  /** The number of tasks, from index 0 on, that are known to have been created. */
  #createdCount: number;
  /**
   * The earliest failure by revision, and the earliest one that is neither `noAlert` nor a cancel.
   */
  #first: MapFailure | undefined;
  #firstAlerting: MapFailure | undefined;

  constructor(engine: Engine, key: string, tally: MapTally | undefined) {
    this.#engine = engine;
    this.#key = key;
    this.#open = new Set(tally?.open);
    this.#createdCount = tally?.known ?? 0;
    this.inputs = tally?.inputs ?? 0;
    this.failed = tally?.failed ?? 0;
  }

  /**
   * The failure that the map reports: the first. If that has `noAlert`, it is `#firstAlerting`, if
   * there is one.
   */
  get failure(): MapFailure | undefined {
    return (this.#first?.error.noAlert && this.#firstAlerting) || this.#first;
  }

  get ended(): number {
    return this.#createdCount - this.#open.size - this.again.length;
  }

  /** The counts to record, so that a replay need not read the ended tasks again. */
  get tally(): MapTally | undefined {
    if (this.ended === 0 || this.again.length > 0) return undefined;
    if (this.#open.size > LISTED_MAX) return undefined;
    return {
      known: this.#createdCount,
      open: [...this.#open],
      inputs: this.inputs,
      failed: this.failed,
    };
  }

  /**
   * Reads those of the first `begun` tasks that were still open. `given` has the inputs that the
   * handler passes now, or is empty if they are not known.
   */
  async read(begun: number, given: readonly TakenInput[]): Promise<MapRead> {
    for (; this.#createdCount < begun; this.#createdCount += 1) this.#open.add(this.#createdCount);
    const open: OpenTask[] = [];
    let [seenAt, hasUnstarted] = [Number.POSITIVE_INFINITY, false];
    for (const [from, to] of rangesOf([...this.#open].sort((one, other) => one - other))) {
      for await (const current of readMany(this.#engine.host, this.#key, from, to)) {
        // If a child's undos were retried later, its first end still counts.
        const task = (!this.#runsAgain(current) && atFirstEnd(current)) || current;
        if (!this.#open.has(indexInStep(task))) continue;
        if (isFinal(currentState(task.spec, task.state).state)) {
          if (!(await this.#count(task, given))) this.again.push(task);
          this.#open.delete(indexInStep(task));
          continue;
        }
        open.push({ id: task.id, revision: task.stateRevision });
        seenAt = Math.min(seenAt, task.readRevision);
        hasUnstarted ||= isUnstarted(task.state);
      }
    }
    return { open, seenAt, hasUnstarted };
  }

  /** Returns the next tasks that are to run again. From now on they are read like the others. */
  takeAgain(count: number): StoredTask[] {
    const tasks = this.again.splice(0, count);
    for (const task of tasks) this.#open.add(indexInStep(task));
    return tasks;
  }

  /** Whether a manual retry of the workflow runs the task again if it has failed. */
  #runsAgain({ spec }: StoredTask): boolean {
    return this.#engine.journal.retry?.redoes(this.#key, spec.parent?.generation ?? 0) === true;
  }

  /** Counts an ended task. Returns false if it has to run again instead. */
  async #count(task: StoredTask, given: readonly TakenInput[]): Promise<boolean> {
    const { host } = this.#engine;
    const { spec, stateRevision: revision } = task;
    const failures: { readonly error: TaskFailure; readonly index: number }[] = [];
    let inputs = 0;
    for await (const item of itemsOf(host, task)) {
      const failure = failureIn(item);
      if (failure) failures.push({ error: failure, index: inputs });
      else if (spec.chunk) {
        const now = Object(given[indexInStep(task)]?.input)[inputs];
        this.isSame &&= isDeepStrictEqual(now, Object(spec.input)[inputs]);
      }
      inputs += 1;
    }
    if (spec.chunk && task.state?.state !== "succeeded" && given.length > 0) {
      this.isSame &&= await this.#keepsSuccesses(task, given[indexInStep(task)]?.input);
    }
    const [first] = failures;
    if (first && this.#runsAgain(task)) return false;
    this.inputs += inputs;
    this.failed += failures.length;
    this.isSame &&= isDeepStrictEqual(given[indexInStep(task)]?.input, spec.input);
    // Returns whichever came first: the failure known so far, or this task's.
    const earlier = (known: MapFailure | undefined, own: typeof first) => {
      if (!own || (known && known.revision <= revision)) return known;
      const input = task.state?.state === "succeeded" && { input: nameOfInput(task, own.index) };
      return { error: own.error, revision, ...input };
    };
    this.#first = earlier(this.#first, first);
    // Cancels need no alert: when one task fails, the map itself cancels those not yet started.
    const alerting = failures.find(
      ({ error }) => !error.noAlert && error.code !== "TASK_CANCELLED",
    );
    this.#firstAlerting = earlier(this.#firstAlerting, alerting);
    if (revision > this.last.revision) this.last = { revision, time: task.state?.at ?? 0 };
    return true;
  }

  /**
   * For a chunk that was cancelled or has failed: whether the new `list` of inputs still has, at
   * the same indexes, every input that had succeeded.
   */
  async #keepsSuccesses({ id, spec }: StoredTask, list: unknown): Promise<boolean> {
    const { host, journal } = this.#engine;
    if (isDeepStrictEqual(list, spec.input)) return true;
    const { records } = await journal.withRetry(() => readAllSteps(host.store, id));
    const { items = [] } = Object(records.get(chunkKey(spec))?.record.result);
    const isKept = (at: number) => isDeepStrictEqual(Object(list)[at], Object(spec.input)[at]);
    return (items as readonly unknown[]).every((item, at) => !isSuccessItem(item) || isKept(at));
  }
}

/** Groups ascending indexes into ranges; the end of each is exclusive. */
function rangesOf(indexes: Iterable<number>): [from: number, to: number][] {
  const ranges: [number, number][] = [];
  for (const index of indexes) {
    const last = ranges.at(-1);
    if (last && index - last[1] <= GAP_MAX) last[1] = index + 1;
    else ranges.push([index, index + 1]);
  }
  return ranges;
}
