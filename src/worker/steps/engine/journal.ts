/**
 * Reads and writes the stored history of a workflow, for one attempt. The history consists of one
 * record per step or race, and of the states of the child tasks that are steps.
 *
 * An attempt calls `load` once, and then reads the records from memory. It adds a record with
 * `write`, which resolves when the record is stored, or with `note`, which only queues it for the
 * next write. Each write is one "part": a conditional transaction of guards and writes.
 *
 * Only one write is under way at a time, so earlier records have lower revisions. Records that are
 * added meanwhile go into the next write together. Each record is guarded by the value that it
 * replaces. So if a request is sent twice, the late copy cannot move an event to a later revision.
 *
 * A step's "key" is its name in the store, and its "facts" are the fields of its record. The
 * "fence" is the revision at which the attempt took the task. The "generation" is 1 plus the number
 * of manual retries. A "forgotten" step is one that a retry or `again()` has discarded. A "chunk"
 * is a task that calls its handler for several inputs of a map. The numbered rules are in
 * `worker/steps/engine/README.md`.
 */

import { createDeferred, type Deferred } from "../../../base/async/deferred.ts";
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { PART_OPS_MAX, partBytes } from "../../../store/limits.ts";
import { keyUnchanged, put, type Write } from "../../../store/part.ts";
import { keyRange } from "../../../store/range.ts";
import type { Revision } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import { AttemptStaleError } from "../../../task/failure.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { recordKey } from "../../../task/keys/step-keys.ts";
import { readOr, readRecords, type StoredTask } from "../../../task/read/task-reader.ts";
import { generationOf, hasSteps, isUndoing } from "../../../task/records/current.ts";
import { decodeState } from "../../../task/records/decode.ts";
import { isFinal } from "../../../task/records/state.ts";
import type { StateRecord } from "../../../task/records/state-record.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import { deleteDiscarded } from "../../../task/steps/discarded-signals.ts";
import { atFirstEnd } from "../../../task/steps/first-end.ts";
import { isForgotten, takeForgotten } from "../../../task/steps/forgotten-steps.ts";
import { START } from "../../../task/steps/history-position.ts";
import { keptIn, ManualRetry } from "../../../task/steps/manual-retry.ts";
import { openAsksIn } from "../../../task/steps/open-asks.ts";
import {
  type AllSteps,
  type DivergenceFacts,
  PASSED_STEPS,
  type PassedSteps,
  type RaceRecord,
  raceIn,
  racesIn,
  readAllSteps,
  type StepRecord,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import type { StepsHost } from "./host.ts";
import { removeForgotten } from "./remove-forgotten.ts";

/**
 * The most writes in one part. Ten are left free, because a task's first step may change its stored
 * format (`step-commits.ts`). That writes its state, its in-flight list, four keys for its
 * deadlines, and four permits.
 */
const WRITES_MAX = PART_OPS_MAX - 10;
/** Most bytes written together; one more result of the largest size fits beside them. */
const BYTES_MAX = 200_000;

/** A step's record without the fields that the journal adds. */
export type StepFacts = Omit<StepRecord, "at" | "fence">;

/** The child task of a step, as it was last read. */
export interface TaskRead {
  /** The revision of the store at that read. `seenTime` is the time of the read. */
  readonly seenAt: Revision;
  readonly seenTime: number;
  /** The revision of the child's state; 0 if it has no state record yet. */
  readonly revision: Revision;
  readonly state?: StateRecord | undefined;
  /** All of the child's records, if it has ended without success. */
  readonly failed?: StoredTask | undefined;
  /** The child as it first ended, if its failed undos were retried since. That end still counts. */
  readonly first?: StoredTask | undefined;
}

/** A record that is ready to be stored. */
export interface Draft {
  readonly key: string;
  readonly record: StepRecord;
  readonly write: Write;
}

interface Queued {
  readonly draft: Draft;
  /** Further writes that must commit together with the record. */
  readonly also: readonly Write[];
  /** Settles when the record is stored. Absent for a record from `note`. */
  readonly done?: Deferred<StoredStep>;
}

/**
 * Whether a task may have recorded steps. compat(data): after a manual retry it may even if its
 * state does not say so, because a version without steps may have done that retry.
 */
export function mayHaveHistory({ state }: Attempt): boolean {
  return hasSteps(state) || generationOf(state) > 1;
}

/**
 * Returns the fields for the record of an undo or of a `ctx.since` answer, given `where` the
 * handler requested it. `late` is always 0, because a replay waits for the request of any late
 * record as if it were a step. So only `after` shows that the handler's own I/O came before.
 */
export function attachedFacts(where: Omit<StepFacts, "kind">): StepFacts {
  const { askedAfter = START, after, ownRead, source } = where;
  const late = after !== undefined && { after, ...(ownRead && { ownRead }) };
  return { kind: "function", late: 0, askedAfter, ...late, ...(source && { source }) };
}

/** The history of one task, for one attempt. */
export class Journal {
  readonly generation: number;
  /** The child tasks, by step key. */
  readonly tasks: Map<string, TaskRead> = new Map();
  /** The revision of the latest record that this attempt has stored, or else its fence. */
  wroteAt: Revision;
  /** Decides which failed steps run again. Set by {@link load} if the task was retried manually. */
  retry: ManualRetry | undefined;
  /** The history has been read, or the task has none. */
  isLoaded: boolean;
  readonly #host: StepsHost;
  readonly #records = new Map<string, StoredStep>();
  /** The records by key prefix. Each input of a chunk has a prefix; other tasks use `""`. */
  readonly #byInput = new Map<string, Map<string, StoredStep>>();
  #queue: Queued[] = [];
  /** The keys of records that are queued or being written. */
  readonly #unsaved = new Set<string>();
  #writing: Promise<void> | undefined;
  #passed: PassedSteps = { steps: {} };
  /** `#passed` as earlier attempts have stored it. */
  #passedAsLoaded: PassedSteps = this.#passed;
  /** `#passed` has changed, so it must be written with the attempt's outcome. */
  #hasPassedChanged = false;
  /** Child tasks of forgotten steps may still exist. */
  #hasForgottenTasks = false;
  /** The revision of the latest read of signals, until {@link confirmSignals} has checked it. */
  #signalsReadAt: Revision = 0;

  constructor(host: StepsHost) {
    this.#host = host;
    this.generation = generationOf(host.attempt.state);
    this.wroteAt = host.attempt.fence;
    this.isLoaded = !mayHaveHistory(host.attempt);
  }

  /**
   * Reads what earlier attempts have recorded, and deletes what belongs to forgotten steps. `begun`
   * is a read of the records that the caller has already started. Retries while the store is
   * unavailable.
   */
  async load(begun?: Promise<AllSteps | undefined>): Promise<void> {
    const { store, attempt, spec } = this.#host;
    if (this.isLoaded) return;
    const read = () => readAllSteps(store, attempt.id);
    const { records, passed } = (await begun) ?? (await this.withRetry(read));
    const { diverged: _ofLastPause, ...findings } = passed;
    this.#passed = findings;
    await this.#remove(new Map(takeForgotten(spec, records)));
    this.#passedAsLoaded = this.#passed;
    if (!this.#host.isDry) await this.withRetry(() => deleteDiscarded(store, spec));
    for (const [key, stored] of records) this.#cache(key, stored);
    const tasks = [...records].filter(([, { record }]) => record.kind === "task" && !record.error);
    await mapConcurrent(tasks, ([key]) => this.readTask(key));
    this.isLoaded = true;
    // While a workflow is being undone, `spec.ending` has the generation that failed. That one is
    // replayed, however often the undos themselves are retried.
    const { generation } = spec.ending ?? this;
    if (generation === 1) return;
    const kept = keptIn(spec, generation);
    this.retry = new ManualRetry(generation, this.#records, this.tasks, passed.fatal, kept, (key) =>
      isForgotten(spec, key),
    );
    // A race that a failed step decided is run again. A record without `done` erases its winner.
    for (const key of this.retry.reopened) {
      const stored = records.get(key) as StoredStep;
      if (generation === this.generation) this.#keepDeadlines(raceIn(stored)?.steps ?? []);
      const record = this.note(key, { kind: "function", late: 0, askedAfter: START });
      this.#cache(key, { ...stored, record });
    }
  }

  /**
   * Stores the open waits of a reopened race again under the present generation. So they keep their
   * original deadlines (rule 6), whichever attempt gets to them.
   */
  #keepDeadlines(keys: readonly string[]): void {
    for (const key of keys) {
      const { record, revision } = this.get(key) ?? {};
      if (record?.kind !== "signal" || record.done || record.until === undefined) continue;
      const { at, fence: _fence, generation: _old, ...facts } = record;
      this.note(key, { since: at, storedAt: revision as Revision, ...facts });
    }
  }

  /** Deletes the records and children of forgotten steps, and drops those steps from `passed`. */
  async #remove(forgotten: ReadonlyMap<string, StoredStep>): Promise<void> {
    if (forgotten.size === 0) return;
    const remove = () => removeForgotten(this.#host, forgotten);
    this.#hasForgottenTasks = this.#host.isDry || !(await this.withRetry(remove));
    const { steps, fatal = {} } = this.#passed;
    const kept = <T>(all: Readonly<Record<string, T>>) =>
      Object.fromEntries(Object.entries(all).filter(([key]) => !forgotten.has(key)));
    if (Object.keys({ ...steps, ...fatal }).length > 0)
      this.passed = { steps: kept(steps), fatal: kept(fatal) };
  }

  /** Repeats a read while the store is unavailable. */
  withRetry<T>(read: () => Promise<T>): Promise<T> {
    return untilAnswered(read, this.#host.runtime, this.#host.giveUp);
  }

  /** The latest stored record of a step or race. */
  get(key: string): StoredStep | undefined {
    return this.#records.get(key);
  }

  /** The records of one input of a chunk, by its prefix; with `""`, those of any other task. */
  recordsOf(prefix: string): ReadonlyMap<string, StoredStep> {
    return this.#byInput.get(prefix) ?? new Map();
  }

  /** The revision of a step's record; `Infinity` if the latest version is not stored yet. */
  storedAt(key: string): Revision {
    const revision = this.#unsaved.has(key) ? undefined : this.get(key)?.revision;
    return revision ?? Number.POSITIVE_INFINITY;
  }

  /** Reads the state of a step's child task, and notes it in {@link tasks}. */
  async readTask(key: string): Promise<TaskRead> {
    const { store, attempt, runtime } = this.#host;
    const id = `${attempt.id}/${key}`;
    const seenTime = runtime.clock.now();
    const read = await this.withRetry(async (): Promise<TaskRead> => {
      const own = this.#ownSuccess(key);
      if (own) return { ...own, seenAt: own.revision, seenTime };
      const page = await store.range(keyRange(taskKey(id, "state")), { limit: 1 });
      const [entry] = page.entries;
      const state = entry && readOr(entry, decodeState);
      const seen = { seenAt: page.revision, seenTime, revision: entry?.modRevision ?? 0, state };
      if (!state || state.state === "succeeded") return seen;
      const hasFailed = isFinal(state.state);
      // An open child needs no further read, unless its failed undos are being retried.
      if (!hasFailed && !(state.undo && generationOf(state) > 1)) return seen;
      const { task } = await readRecords(store, id);
      if (seen.revision > attempt.fence) await this.#requireOwnsTask();
      return { ...seen, failed: hasFailed ? task : undefined, first: task && atFirstEnd(task) };
    });
    this.tasks.set(key, read);
    return read;
  }

  /**
   * Returns the success of a step's child without a read, if this worker stored it and it is still
   * valid. Only this workflow can run the child again, either under a new record or after a manual
   * retry. So a success that is newer than both is valid.
   */
  #ownSuccess(key: string): Pick<TaskRead, "revision" | "state"> | undefined {
    const { attempt } = this.#host;
    const entry = this.#host.ownSuccess?.(taskKey(`${attempt.id}/${key}`, "state"));
    const retriedBy = this.generation > 1 ? attempt.fence : 0;
    if (!entry || entry.modRevision <= Math.max(this.storedAt(key), retriedBy)) return undefined;
    return { revision: entry.modRevision, state: readOr(entry, decodeState) };
  }

  /** Notes that a wait has read its unread signals as of a revision. */
  sawSignals(revision: Revision): void {
    this.#signalsReadAt = Math.max(this.#signalsReadAt, revision);
  }

  /**
   * True if this attempt has read signals since its last write. It may have lost its task by then,
   * and a later attempt may have consumed signals that this one therefore did not see.
   */
  get mayMissSignals(): boolean {
    return this.#signalsReadAt > this.wroteAt && !this.#host.isDry;
  }

  /** Clears {@link mayMissSignals} by checking that the attempt holds its task. Rejects if not. */
  async confirmSignals(): Promise<void> {
    await this.withRetry(() => this.#requireOwnsTask());
    this.#signalsReadAt = 0;
  }

  /** Throws if the attempt has lost its task: what it read may come from a later attempt. */
  async #requireOwnsTask(): Promise<void> {
    const { store, attempt } = this.#host;
    const entry = await store.get(taskKey(attempt.id, "state"));
    const { state, worker, takenAt } = (entry && readOr(entry, decodeState)) ?? {};
    const own = attempt.state;
    if (state === "running" && worker === own.worker && takenAt === own.takenAt) return;
    throw new AttemptStaleError(`This attempt no longer holds task ${attempt.id}.`);
  }

  /**
   * Whether a step may have child tasks that have not ended. That includes children that failed
   * before a manual retry, since they may run again.
   */
  mayRun(key: string): boolean {
    const task = this.tasks.get(key);
    // An attempt that only undoes runs no failed task again.
    if (task?.failed && isUndoing(this.#host.attempt.state)) return false;
    if (task?.failed) return (task.failed.spec.parent?.generation ?? 0) < this.generation;
    if (task) return !task.state || !isFinal(task.state.state);
    const record = this.get(key)?.record;
    const { kind, done, error, failed } = record ?? {};
    const mayRerun = Boolean(failed && this.retry?.redoes(key, generationOf(record)));
    return kind === "tasks" && (!done || error !== undefined || mayRerun);
  }

  /** Whether all tasks that are steps are known to have ended. */
  get areTasksOver(): boolean {
    const keys = [...this.tasks.keys(), ...this.#records.keys()];
    return this.isLoaded && !this.#hasForgottenTasks && !keys.some((key) => this.mayRun(key));
  }

  /** Whether this run has recorded no step. */
  get isEmpty(): boolean {
    return this.isLoaded && this.#records.size + this.tasks.size === 0;
  }

  /** The signals from `task.ask` that this run has received and not answered (rule 14). */
  get openAsks(): readonly string[] {
    return openAsksIn(this.#records);
  }

  /**
   * Whether anything may still run after the children have ended: a descendant's `onFailed` hook,
   * or a descendant that outlasts the child that started it.
   */
  get mayLeaveWork(): boolean {
    return (
      this.#hasForgottenTasks ||
      [...this.#records.values()].some(({ record }) => record.kind === "tasks") ||
      [...this.tasks.values()].some(({ state }) => state?.hooks !== undefined || hasSteps(state))
    );
  }

  hasRace(matches: (race: RaceRecord) => boolean): boolean {
    return racesIn(this.#records).some(matches);
  }

  /** Prepares a record that the caller commits itself, and then reports with {@link stored}. */
  draft(key: string, facts: StepFacts): Draft {
    const { attempt, runtime } = this.#host;
    const { kind, ...rest } = facts;
    const later = this.generation > 1 && { generation: this.generation };
    const record = { kind, at: runtime.clock.now(), fence: attempt.fence, ...later, ...rest };
    return { key, record, write: put(recordKey(attempt.id, key), WITH_STEPS.encode(record)) };
  }

  /** Notes that a record was stored at a revision. */
  stored({ key, record }: Draft, revision: Revision): StoredStep {
    const stored = { record, revision, created: this.get(key)?.created ?? revision };
    this.wroteAt = Math.max(this.wroteAt, revision);
    this.#cache(key, stored);
    return stored;
  }

  /** Stores a record, together with other writes. Rejects if the attempt has lost its task. */
  write(key: string, facts: StepFacts, also: readonly Write[] = []): Promise<StoredStep> {
    const done = createDeferred<StoredStep>();
    this.#enqueue({ draft: this.draft(key, facts), also, done });
    this.flush().catch(() => {});
    return done.promise;
  }

  /** Queues a record for the next write. */
  note(key: string, facts: StepFacts): StepRecord {
    const draft = this.draft(key, facts);
    this.#enqueue({ draft, also: [] });
    return draft.record;
  }

  get state(): "saved" | "queued" | "writing" {
    if (this.#writing) return "writing";
    return this.#queue.length > 0 ? "queued" : "saved";
  }

  /** Resolves when all records are stored. */
  flush(): Promise<void> {
    if (this.#queue.length > 0) this.#writing ??= this.#writeQueue();
    return this.#writing ?? Promise.resolve();
  }

  get queued(): number {
    return this.#queue.length;
  }

  /** Removes the records that {@link note} has queued, and returns their writes. */
  takeNotes(): Write[] {
    const notes = this.#queue.filter(({ done }) => !done);
    this.#queue = this.#queue.filter(({ done }) => done);
    return notes.map(({ draft }) => draft.write);
  }

  /**
   * Drops the queued notes and this attempt's changes to `passed`, because its code does not fit
   * the history. A `divergence` is stored instead, for the operator.
   */
  discard(divergence?: DivergenceFacts): void {
    this.takeNotes();
    this.#hasPassedChanged = false;
    const { takenAt } = this.#host.attempt.state;
    if (divergence) this.passed = { ...this.#passedAsLoaded, diverged: { ...divergence, takenAt } };
  }

  /**
   * What replays have learned about the history, such as which recorded steps the handler no longer
   * requests, and which failures ended the workflow. It is stored with the attempt's outcome.
   */
  get passed(): PassedSteps {
    return this.#passed;
  }

  set passed(passed: PassedSteps) {
    this.#passed = passed;
    this.#hasPassedChanged = true;
  }

  /** The write that stores {@link passed}, if that has changed. */
  get lastWrites(): readonly Write[] {
    if (!this.#hasPassedChanged) return [];
    return [this.draft(PASSED_STEPS, { kind: "function", done: 1, result: this.#passed }).write];
  }

  #cache(key: string, stored: StoredStep): void {
    const prefix = this.#host.spec.chunk ? key.slice(0, key.indexOf(".") + 1) : "";
    this.#records.set(key, stored);
    this.#byInput.set(prefix, (this.#byInput.get(prefix) ?? new Map()).set(key, stored));
  }

  /** Queues a record. It replaces a record of the same step that is still in the queue. */
  #enqueue(queued: Queued): void {
    const { key } = queued.draft;
    if (this.#unsaved.has(key)) this.#queue = this.#queue.filter(({ draft }) => draft.key !== key);
    this.#unsaved.add(key);
    this.#queue.push(queued);
  }

  async #writeQueue(): Promise<void> {
    // Steps that end in the same turn of the event loop are written together.
    await Promise.resolve();
    let batch: readonly Queued[] = [];
    try {
      for (batch = this.#nextBatch(); batch.length > 0; batch = this.#nextBatch()) {
        const guards = batch.map(({ draft: { key, write } }) =>
          keyUnchanged(write.key, this.get(key)?.revision ?? 0),
        );
        const writes = batch.flatMap(({ draft, also }) => [draft.write, ...also]);
        // After a lost response, the value of the witness key shows whether the part was applied. A
        // record can serve, because it names the attempt that wrote it, and so is unique.
        const witness = writes[0]?.key ?? "";
        const revision = await this.#host.commits.commit({ guards, writes, witness });
        for (const { draft, done } of batch) {
          const stored = this.stored(draft, revision);
          const isRewritten = this.#queue.some((later) => later.draft.key === draft.key);
          if (!isRewritten) this.#unsaved.delete(draft.key);
          done?.resolve(stored);
        }
      }
    } catch (error) {
      for (const { done } of [...batch, ...this.#queue.splice(0)]) done?.reject(error);
      throw error;
    } finally {
      this.#writing = undefined;
    }
  }

  /** As many queued records as fit one part. */
  #nextBatch(): Queued[] {
    const size = { count: 0, writes: 0, bytes: 0 };
    for (const { draft, also } of this.#queue) {
      size.writes += 1 + also.length;
      size.bytes += partBytes({ guards: [], writes: [draft.write, ...also] });
      const fits = size.count < this.#host.commits.guardsMax && size.writes <= WRITES_MAX;
      if (size.count > 0 && !(fits && size.bytes <= BYTES_MAX)) break;
      size.count += 1;
    }
    return this.#queue.splice(0, size.count);
  }
}
