/**
 * Tracks the child tasks of one `ctx.map`: which are still open, and how the others have ended.
 *
 * The store has no counter for a map. Instead, each `read` fetches the children that were open at
 * the last one, and counts those that have ended. The map's record may keep the counts as `tally`,
 * so that a replay need not read the ended children again.
 *
 * After a manual retry of the workflow, failed children are not counted but listed in `toRerun`.
 * The handler may then pass corrected inputs for them, provided that the others are unchanged.
 */
import { isDeepStrictEqual } from "node:util";
import type { Revision } from "../../../store/store.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import type { TaskFailure } from "../../../task/failure.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { currentState, waitsForFirstStart } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import { atFirstEnd } from "../../../task/steps/first-end.ts";
import type { MapTally } from "../../../task/steps/step-record.ts";
import { chunkKey, isSuccessItem, readAllSteps } from "../../../task/steps/step-record.ts";
import type { Engine } from "../engine/step.ts";
import { failureIn } from "./chunk-items.ts";
import {
  decodeChild,
  indexInMap,
  itemsOf,
  nameOfInput,
  readChildEntries,
  successIn,
} from "./map-results.ts";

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
  hasSameInputs = true;
  /** Tasks that failed before a manual retry and have not been started again, in order. */
  readonly toRerun: StoredTask[] = [];
  readonly #engine: Engine;
  readonly #key: string;
  /** The indexes below `#createdCount` of the tasks that have not been seen to end. */
  readonly #open: Set<number>;
  /** The number of tasks, from index 0 on, that are known to have been created. */
  #createdCount: number;
  #firstFailure: MapFailure | undefined;
  /** The earliest failure that is neither a cancel nor marked `noAlert`. */
  #firstAlertingFailure: MapFailure | undefined;

  constructor(engine: Engine, key: string, tally: MapTally | undefined) {
    this.#engine = engine;
    this.#key = key;
    this.#open = new Set(tally?.open);
    this.#createdCount = tally?.known ?? 0;
    this.inputs = tally?.inputs ?? 0;
    this.failed = tally?.failed ?? 0;
  }

  /** The failure that the map reports: the first, unless its `noAlert` would hide another's. */
  get failure(): MapFailure | undefined {
    const first = this.#firstFailure;
    return first?.error.noAlert ? (this.#firstAlertingFailure ?? first) : first;
  }

  get ended(): number {
    return this.#createdCount - this.#open.size - this.toRerun.length;
  }

  /** The counts to record, so that a replay need not read the ended tasks again. */
  get tally(): MapTally | undefined {
    if (this.ended === 0 || this.toRerun.length > 0) return undefined;
    if (this.#open.size > LISTED_MAX) return undefined;
    const { inputs, failed } = this;
    return { known: this.#createdCount, open: [...this.#open], inputs, failed };
  }

  /** Reads the children that were still open. `newInputs` is empty if those are not known. */
  async read(createdCount: number, newInputs: readonly TakenInput[]): Promise<MapRead> {
    const { host, journal } = this.#engine;
    while (this.#createdCount < createdCount) this.#open.add(this.#createdCount++);
    const open: OpenTask[] = [];
    let [seenAt, hasUnstarted] = [Number.POSITIVE_INFINITY, false];
    for (const [from, to] of rangesOf([...this.#open].sort((one, other) => one - other))) {
      for await (const read of readChildEntries(host, this.#key, from, to)) {
        if (!this.#open.has(indexInMap(read))) continue;
        // After a manual retry, the input in the spec is compared with the new one.
        const success = journal.retry ? undefined : successIn(read);
        if (success) {
          this.#noteEnd(1, success.revision, success.state.at);
          this.#open.delete(indexInMap(read));
          continue;
        }
        const current = decodeChild(host, read);
        if (!current) continue;
        // A child whose undos were retried has ended twice. Its first end counts, unless it reruns.
        const task = this.#runsAgain(current) ? current : (atFirstEnd(current) ?? current);
        if (isFinal(currentState(task.spec, task.state).state)) {
          if (!(await this.#count(task, newInputs))) this.toRerun.push(task);
          this.#open.delete(indexInMap(task));
          continue;
        }
        open.push({ id: task.id, revision: task.stateRevision });
        seenAt = Math.min(seenAt, task.readRevision);
        hasUnstarted ||= waitsForFirstStart(task.state);
      }
    }
    return { open, seenAt, hasUnstarted };
  }

  /** Returns the next tasks that are to run again. From now on they are read like the others. */
  takeToRerun(count: number): StoredTask[] {
    const tasks = this.toRerun.splice(0, count);
    for (const task of tasks) this.#open.add(indexInMap(task));
    return tasks;
  }

  /** Whether a manual retry of the workflow runs the task again if it has failed. */
  #runsAgain({ spec }: StoredTask): boolean {
    return (
      this.#engine.journal.retry?.rerunsUnlessKept(this.#key, spec.parent?.generation ?? 0) === true
    );
  }

  /** Counts an ended task. Returns false if it has to run again instead. */
  async #count(task: StoredTask, newInputs: readonly TakenInput[]): Promise<boolean> {
    const { spec, state, stateRevision: revision } = task;
    const errors = await Array.fromAsync(itemsOf(this.#engine.host, task), failureIn);
    const failedCount = errors.filter(Boolean).length;
    const newInput = newInputs[indexInMap(task)]?.input;
    // What does not run again must keep its input. In a chunk, that includes each single success.
    const isKept = (error: unknown, at: number) => error || isSameAt(at, newInput, spec.input);
    if (spec.chunk) this.hasSameInputs &&= errors.every(isKept);
    if (spec.chunk && state?.state !== "succeeded" && newInputs.length > 0)
      this.hasSameInputs &&= await this.#keepsRecordedSuccesses(task, newInput);
    if (failedCount > 0 && this.#runsAgain(task)) return false;
    this.hasSameInputs &&= isDeepStrictEqual(newInput, spec.input);
    this.failed += failedCount;
    for (const [index, error] of errors.entries()) if (error) this.#noteFailure(task, index, error);
    this.#noteEnd(errors.length, revision, state?.at ?? 0);
    return true;
  }

  #noteEnd(inputs: number, revision: Revision, time: number): void {
    this.inputs += inputs;
    if (revision > this.last.revision) this.last = { revision, time };
  }

  #noteFailure(task: StoredTask, index: number, error: TaskFailure): void {
    const { state, stateRevision: revision } = task;
    const input = state?.state === "succeeded" && { input: nameOfInput(task, index) };
    const earlierOf = (other: MapFailure | undefined) =>
      other && other.revision <= revision ? other : { error, revision, ...input };
    this.#firstFailure = earlierOf(this.#firstFailure);
    // Cancels need no alert: when one task fails, the map itself cancels those not yet started.
    const isAlerting = !error.noAlert && error.code !== "TASK_CANCELLED";
    if (isAlerting) this.#firstAlertingFailure = earlierOf(this.#firstAlertingFailure);
  }

  /**
   * A chunk that was cancelled or has failed as a whole has no result, but its record lists the
   * inputs that had succeeded. Whether the new list has all these at the same indexes.
   */
  async #keepsRecordedSuccesses({ id, spec }: StoredTask, newList: unknown): Promise<boolean> {
    const { host, journal } = this.#engine;
    if (isDeepStrictEqual(newList, spec.input)) return true;
    const { records } = await journal.withRetry(() => readAllSteps(host.store, id));
    const progress = records.get(chunkKey(spec))?.record.result;
    const items: readonly unknown[] = Object(progress).items ?? [];
    return items.every((item, at) => !isSuccessItem(item) || isSameAt(at, newList, spec.input));
  }
}

/** Whether two lists of a chunk's inputs have the same one at `index`. A list may be missing. */
function isSameAt(index: number, one: unknown, other: unknown): boolean {
  return isDeepStrictEqual(Object(one)[index], Object(other)[index]);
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
