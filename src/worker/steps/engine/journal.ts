/**
 * Reads and writes the history of a task: the records of its steps and races, and the states of the
 * tasks that are its steps.
 *
 * One write is under way at a time, so earlier records have lower revisions; records that come
 * meanwhile are written together. Each is guarded by the record before it, so that a late copy of a
 * write cannot move an event to a later revision.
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
 * Most writes in one part. A change of the task's format may add ten (`step-commits.ts`): its
 * state, its in-flight list, four for its deadlines, and four permits.
 */
const WRITES_MAX = PART_OPS_MAX - 10;
/** Most bytes written together; one more result of the largest size fits beside them. */
const BYTES_MAX = 200_000;

/** A step's record without the fields that the journal adds. */
export type StepFacts = Omit<StepRecord, "at" | "fence">;

/** The task of a step, as it was read. */
export interface TaskRead {
  readonly seenAt: Revision;
  readonly seenTime: number;
  /** Revision of its state; 0: it has none yet. */
  readonly revision: Revision;
  readonly state?: StateRecord | undefined;
  /** All of its records, if it has ended without success. */
  readonly failed?: StoredTask | undefined;
  /** The task as it first ended, if its undos have been retried since. */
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
  readonly also: readonly Write[];
  readonly done?: Deferred<StoredStep>;
}

/**
 * Whether a task may have recorded steps. compat(data): a version without steps may have retried
 * it.
 */
export function mayHaveHistory({ state }: Attempt): boolean {
  return hasSteps(state) || generationOf(state) > 1;
}

/**
 * The fields of an undo or a marker, from where the handler requested it. Only `after` shows that
 * it was late: with `late`, a replay would wait for it as for a step.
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
  /** Which failures run again; set by {@link load} if the task was retried manually. */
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
  #loaded: PassedSteps = this.#passed;
  #hasNewFindings = false;
  #hasForgottenTasks = false;
  /** The revision of the latest read of signals, until {@link confirmSignals} has checked it. */
  #signalsReadAt: Revision = 0;

  constructor(host: StepsHost) {
    this.#host = host;
    this.generation = generationOf(host.attempt.state);
    this.wroteAt = host.attempt.fence;
    this.isLoaded = !mayHaveHistory(host.attempt);
  }

  /** Reads what earlier attempts have recorded. Retries while the store is unavailable. */
  async load(begun?: Promise<AllSteps | undefined>): Promise<void> {
    const { store, attempt, spec } = this.#host;
    if (this.isLoaded) return;
    const read = () => readAllSteps(store, attempt.id);
    const { records, passed } = (await begun) ?? (await this.withRetry(read));
    const { diverged: _ofLastPause, ...findings } = passed;
    this.#passed = findings;
    await this.#remove(new Map(takeForgotten(spec, records)));
    this.#loaded = this.#passed;
    if (!this.#host.isDry) await this.withRetry(() => deleteDiscarded(store, spec));
    for (const [key, stored] of records) this.#keep(key, stored);
    const tasks = [...records].filter(([, { record }]) => record.kind === "task" && !record.error);
    await mapConcurrent(tasks, ([key]) => this.readTask(key));
    this.isLoaded = true;
    // An undo replays the generation that it undoes, however often it is retried itself.
    const { generation } = spec.ending ?? this;
    if (generation === 1) return;
    const kept = keptIn(spec, generation);
    this.retry = new ManualRetry(generation, this.#records, this.tasks, passed.fatal, kept, (key) =>
      isForgotten(spec, key),
    );
    for (const key of this.retry.reopened) {
      const stored = records.get(key) as StoredStep;
      if (generation === this.generation) this.#keepDeadlines(raceIn(stored)?.steps ?? []);
      const record = this.note(key, { kind: "function", late: 0, askedAfter: START });
      this.#keep(key, { ...stored, record });
    }
  }

  /** Rule 6: the waits of a reopened race keep their deadlines, whichever attempt gets to them. */
  #keepDeadlines(keys: readonly string[]): void {
    for (const key of keys) {
      const { record, revision } = this.get(key) ?? {};
      if (record?.kind !== "signal" || record.done || record.until === undefined) continue;
      const { at, fence: _fence, generation: _old, ...facts } = record;
      this.note(key, { since: at, storedAt: revision as Revision, ...facts });
    }
  }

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

  /** The revision of a step's record; `Infinity` if its latest one is not stored yet. */
  storedAt(key: string): Revision {
    const revision = this.#unsaved.has(key) ? undefined : this.get(key)?.revision;
    return revision ?? Number.POSITIVE_INFINITY;
  }

  /** Reads the task of a step. */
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
      if (!hasFailed && !(state.undo && generationOf(state) > 1)) return seen;
      const { task } = await readRecords(store, id);
      if (seen.revision > attempt.fence) await this.#requireHeld();
      return { ...seen, failed: hasFailed ? task : undefined, first: task && atFirstEnd(task) };
    });
    this.tasks.set(key, read);
    return read;
  }

  /**
   * The success of a step's task, if this worker has stored it and it still holds. Only this task
   * can run that one again: under a new record, or after a manual retry.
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

  /** Whether a later attempt may have consumed signals before this one read them. */
  get mayMissSignals(): boolean {
    return this.#signalsReadAt > this.wroteAt && !this.#host.isDry;
  }

  /** Rules out {@link mayMissSignals}. Rejects if the attempt has lost its task. */
  async confirmSignals(): Promise<void> {
    await this.withRetry(() => this.#requireHeld());
    this.#signalsReadAt = 0;
  }

  /** Throws if the attempt has lost its task: what it read may come from a later attempt. */
  async #requireHeld(): Promise<void> {
    const { store, attempt } = this.#host;
    const entry = await store.get(taskKey(attempt.id, "state"));
    const { state, worker, takenAt } = (entry && readOr(entry, decodeState)) ?? {};
    const own = attempt.state;
    if (state === "running" && worker === own.worker && takenAt === own.takenAt) return;
    throw new AttemptStaleError(`This attempt no longer holds task ${attempt.id}.`);
  }

  /** Whether a step may have tasks that have not ended. After a manual retry, failed ones may. */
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

  /** Whether a descendant task may have a hook, or may outlast the child that has started it. */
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

  /** Completes a record, for a write that is part of another commit; see {@link stored}. */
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
    this.#keep(key, stored);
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

  /** Drops what this attempt has noted and found, because its code does not fit the history. */
  discard(divergence?: DivergenceFacts): void {
    this.takeNotes();
    this.#hasNewFindings = false;
    const { takenAt } = this.#host.attempt.state;
    if (divergence) this.passed = { ...this.#loaded, diverged: { ...divergence, takenAt } };
  }

  /** What replays have found out about the steps. It is stored with the attempt's outcome. */
  get passed(): PassedSteps {
    return this.#passed;
  }

  set passed(passed: PassedSteps) {
    this.#passed = passed;
    this.#hasNewFindings = true;
  }

  /** The write that stores new findings, if there are any. */
  get lastWrites(): readonly Write[] {
    if (!this.#hasNewFindings) return [];
    return [this.draft(PASSED_STEPS, { kind: "function", done: 1, result: this.#passed }).write];
  }

  #keep(key: string, stored: StoredStep): void {
    const prefix = this.#host.spec.chunk ? key.slice(0, key.indexOf(".") + 1) : "";
    this.#records.set(key, stored);
    this.#byInput.set(prefix, (this.#byInput.get(prefix) ?? new Map()).set(key, stored));
  }

  /** A record replaces an earlier note of the same step. */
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
        // A record is unique, because it names the attempt that wrote it.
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
