/**
 * The history of a task before this attempt: the records of its steps, and the states of tasks that
 * are steps. If there may be one, it is read before the handler is called, so that each step is
 * known as soon as the handler asks for it.
 */
import { inLanes } from "../../base/lanes.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyRange } from "../../store/range.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { decodeState } from "../../task/decode.ts";
import { taskKey } from "../../task/keyspace.ts";
import type { StateRecord } from "../../task/records.ts";
import { isFinal } from "../../task/state.ts";
import { bellKey } from "../../task/step-keys.ts";
import {
  type Journal,
  type PassedSteps,
  type Remembered,
  readJournal,
} from "../../task/step-record.ts";
import { readOr } from "../../task/task-reader.ts";
import { childId } from "./child.ts";
import type { StepsHost, StepsWorld } from "./step-desk.ts";

/** The state of a step's task, and the revision as of which it was read. */
export interface StateRead {
  readonly entry: Entry | undefined;
  readonly revision: Revision;
}

/** Reads and keeps the history of one task. */
export class StepMemory {
  readonly #with: StepsWorld;
  readonly #host: StepsHost;
  #journal: Journal | undefined;
  #byInput: Map<string, Map<string, Remembered>> | undefined;
  /** States of steps' tasks that were read before the handler asked for them. */
  readonly #states = new Map<string, StateRead>();
  /** Revision of the last record that this attempt has written for a step. */
  readonly #writtenAt = new Map<string, Revision>();
  /** Revision at which the first step was recorded that had failed before the task was retried. */
  #failedAt: Revision = Number.POSITIVE_INFINITY;
  /** Revision of the bell, read before the tasks that may ring it. */
  #bell: Revision | undefined;
  /** Revision as of which the bell was read; reads of these tasks must not be older. */
  #bellAt: Revision = 0;

  constructor(world: StepsWorld, host: StepsHost) {
    this.#with = world;
    this.#host = host;
  }

  /** Reads the records once. Retries while the store is unavailable. */
  async read(): Promise<void> {
    const { world, giveUp } = this.#with;
    this.#journal ??= await untilAnswered(() => this.#read(), world, giveUp);
  }

  /** Whether the records have been read. Until then, the task may have any steps. */
  get isRead(): boolean {
    return this.#journal !== undefined;
  }

  /** The record of a step from earlier attempts. */
  of(name: string): Remembered | undefined {
    return this.#journal?.steps.get(name);
  }

  /** All records from earlier attempts, by step name. */
  get steps(): ReadonlyMap<string, Remembered> {
    return this.#journal?.steps ?? new Map();
  }

  /** Records for one input of a chunk, whose names begin with `prefix`; `""`: there is no chunk. */
  ofInput(prefix: string): ReadonlyMap<string, Remembered> {
    if (prefix === "") return this.steps;
    if (!this.#byInput) {
      this.#byInput = new Map();
      for (const [name, step] of this.steps) {
        const input = name.slice(0, name.indexOf(".") + 1);
        const own = this.#byInput.get(input) ?? new Map<string, Remembered>();
        this.#byInput.set(input, own.set(name, step));
      }
    }
    return this.#byInput.get(prefix) ?? new Map();
  }

  /** Whether a step is known to have succeeded before this attempt. */
  hasSucceeded(name: string, { record }: Remembered): boolean {
    if (record.kind !== "task") return record.done === 1 && !record.error;
    return this.#stateBefore(name)?.state === "succeeded";
  }

  /**
   * Whether the handler may skip a step although its code is unchanged: the step was asked for
   * after a failure, and the task has been retried since.
   */
  mayBeNeedless({ record, created }: Remembered): boolean {
    const { generation = 1 } = this.#host.attempt.state;
    return (record.generation ?? 1) < generation && created > this.#failedAt;
  }

  /** Steps that the handler no longer asks for, as far as earlier attempts have noticed. */
  get passed(): PassedSteps {
    return this.#journal?.passed ?? { steps: {} };
  }

  /** Revision of a step's last record from any attempt; 0 if there is none. */
  writtenAt(name: string): Revision {
    return this.#writtenAt.get(name) ?? this.of(name)?.revision ?? 0;
  }

  /** Notes that this attempt has written a record of a step. */
  wrote(name: string, revision: Revision): void {
    this.#writtenAt.set(name, Math.max(revision, this.writtenAt(name)));
  }

  /** The state of a step's task. */
  async stateOf(id: string): Promise<StateRead> {
    const known = this.#states.get(id);
    this.#states.delete(id);
    return known ?? this.#readState(id);
  }

  /**
   * Reads the bell once, before the first task is started or looked at: later failures change it.
   */
  async readBell(): Promise<Revision> {
    if (this.#bell !== undefined) return this.#bell;
    const range = keyRange(bellKey(this.#host.attempt.id));
    const { entries, revision } = await this.#with.store.range(range, { limit: 1 });
    this.#bellAt = revision;
    this.#bell = entries[0]?.modRevision ?? 0;
    return this.#bell;
  }

  async #readState(id: string): Promise<StateRead> {
    const { store } = this.#with;
    const { entries, revision } = await store.range(keyRange(taskKey(id, "state")), { limit: 1 });
    requireSince(Math.max(this.#host.attempt.fence, this.#bellAt), revision);
    return { entry: entries[0], revision };
  }

  async #read(): Promise<Journal> {
    const { store } = this.#with;
    const { id, fence, state } = this.#host.attempt;
    // The task may have been retried by a version that does not know steps.
    const hasSteps = state.steps === 1 || (state.generation ?? 1) > 1;
    if (!hasSteps) return { steps: new Map(), passed: { steps: {} }, revision: fence };
    // The bell is read before the states of the steps, because later failures change it.
    const [journal] = await Promise.all([readJournal(store, id), this.readBell()]);
    requireSince(fence, journal.revision);
    const tasks = [...journal.steps].filter(([, { record }]) => record.kind === "task");
    await inLanes(tasks, async ([name]) => {
      const task = childId(id, name);
      this.#states.set(task, await this.#readState(task));
    });
    if ((state.generation ?? 1) > 1) this.#failedAt = this.#firstFailure(journal);
    return journal;
  }

  /** The state of a step's task, if the handler has not asked for the step yet. */
  #stateBefore(name: string): StateRecord | undefined {
    const { entry } = this.#states.get(childId(this.#host.attempt.id, name)) ?? {};
    return entry && readOr(entry, decodeState);
  }

  #firstFailure({ steps }: Journal): Revision {
    const failed = [...steps].filter(([name, { record }]) => {
      const own = record.kind === "task" ? this.#stateBefore(name) : undefined;
      const { generation = 1 } = own ?? record;
      const isOver = own !== undefined && isFinal(own.state) && own.state !== "succeeded";
      return generation > 1 || isOver || record.error || record.failed;
    });
    return Math.min(...failed.map(([, { created }]) => created));
  }
}
