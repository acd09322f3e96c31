/** Records what `tasks.get` and the list of workers would show after each revision. */
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey, parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { ownerInKey } from "../../src/task/keys/step-keys.ts";
import { currentState } from "../../src/task/records/current.ts";
import { decodeSpec, decodeState } from "../../src/task/records/decode.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { decodeStep } from "../../src/task/steps/step-record.ts";
import type { Phase, Task } from "../promises/journal.ts";
import { ORDER_HEADER, type Recorder } from "./recorder.ts";

/** The process that has made a revision, and whether it had given up by then. */
export interface Author {
  readonly process: { readonly name: string };
  readonly late: boolean;
}

interface Stored {
  readonly task: Task;
  spec: SpecRecord;
  state?: StateRecord | undefined;
  /** Identifies what its last phase shows. */
  shown?: string;
}

/** Follows the revisions of a store. */
export class StateRecorder {
  readonly #recorder: Recorder;
  readonly #stored = new Map<string, Stored>();
  readonly #workers = new Map<string, NonNullable<Phase["holder"]>>();

  constructor(recorder: Recorder) {
    this.#recorder = recorder;
  }

  /** Records one revision. */
  step({ revision, events }: WatchBatch, author: Author | undefined): void {
    const { journal, now } = this.#recorder;
    const changed = new Set<string>();
    const states: [string, WatchEvent][] = [];
    for (const event of events) {
      if (event.key.startsWith("worker/")) this.#noteWorker(event, author);
      if (event.key.startsWith("step/")) this.#noteStep(event);
      const { id = "", part } = parseTaskKey(event.key) ?? {};
      if (part === "spec") this.#noteSpec(id, event, author);
      if (part === "state") states.push([id, event]);
      if (part === "spec" || part === "state") changed.add(id);
    }
    for (const [id, event] of states) {
      const stored = this.#stored.get(id);
      if (!stored) continue;
      stored.state = event.type === "put" ? decodeState(event.entry.value) : undefined;
      // A task that is taken with its creation is reported as a new task.
      if (!stored.state || stored.shown === undefined) continue;
      journal.changes.push({ revision, at: now, id, state: stored.state.state });
    }
    for (const id of changed) this.#notePhase(this.#stored.get(id), revision, author);
  }

  #noteWorker({ type, key }: WatchEvent, author: Author | undefined): void {
    if (isHeartbeatKey(key)) return;
    const { journal, now } = this.#recorder;
    const known = this.#workers.get(nameOfKey(key));
    const process = journal.processes.find(({ name }) => name === author?.process.name);
    if (known && type === "delete") known.lease.until = Math.min(known.lease.until, now);
    if (type === "delete" || !process || (known && known.lease.until > now)) return;
    const lease = this.#recorder.open();
    process.leases.push(lease);
    this.#workers.set(nameOfKey(key), { process, lease });
  }

  #noteStep(event: WatchEvent): void {
    if (event.type !== "put" || !decodeStep(event.entry.value).done) return;
    const step = event.key.slice(event.key.indexOf("#") + 1);
    this.#stored.get(ownerInKey(event.key))?.task.records.push({ step, at: this.#recorder.now });
  }

  #noteSpec(id: string, event: WatchEvent, author: Author | undefined): void {
    const { journal, now } = this.#recorder;
    const stored = this.#stored.get(id);
    if (event.type === "delete") {
      for (const span of [stored?.task, stored?.task.phases.at(-1)]) if (span) span.until = now;
      this.#stored.delete(id);
      return;
    }
    const spec = decodeSpec(event.entry.value);
    if (stored) {
      stored.spec = spec;
      return;
    }
    const { name, parent, hookOf, headers, schedule } = spec;
    const isTick = schedule !== undefined && /@[\dT:.Z-]+$/.test(id);
    const task: Task = {
      ...this.#recorder.open(),
      id,
      name,
      // Children and hooks inherit the header.
      order: parent || hookOf ? undefined : journal.orders[Number(headers?.[ORDER_HEADER])],
      parent: parent && this.#stored.get(parent.id)?.task,
      tick: isTick ? { schedule: schedule.name, at: schedule.tick } : undefined,
      cameLate: author?.late === true,
      isIdle: spec.when === "idle",
      isChunk: spec.chunk !== undefined,
      phases: [],
      records: [],
      runs: [],
    };
    task.order?.tasks.push(task);
    journal.tasks.push(task);
    this.#stored.set(id, { task, spec });
  }

  #notePhase(stored: Stored | undefined, revision: number, author?: Author): void {
    if (!stored) return;
    const { task, spec } = stored;
    const record = currentState(spec, stored.state);
    const { state, worker = "", takenAt, attempt } = record;
    const isRunning = state === "running";
    // A running attempt also writes notes, such as that it has begun.
    const shown = isRunning ? `${worker} ${takenAt} ${attempt}` : String(revision);
    const last = task.phases.at(-1);
    if (last && shown === stored.shown) {
      this.#recorder.takes.set(`${task.id}@${revision}`, last);
      return;
    }
    stored.shown = shown;
    const phase: Phase = {
      ...this.#recorder.open(),
      task,
      revision,
      state,
      queue: record.queue ?? spec.queue,
      priority: record.priority ?? spec.priority,
      limits: spec.inherited ?? spec.limits ?? [],
      reason: record.reason,
      hasError: record.error !== undefined,
      code: record.error?.code,
      isUndoing: record.undo === 2,
      by: author?.process.name,
      holder: isRunning ? this.#workers.get(worker) : undefined,
      runs: [],
    };
    if (last) Object.assign(last, { until: phase.from, next: phase });
    task.phases.push(phase);
    if (isRunning) this.#recorder.takes.set(`${task.id}@${revision}`, phase);
  }
}
