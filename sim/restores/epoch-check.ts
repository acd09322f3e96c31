/**
 * E1, E3 and E5, for all kinds of worlds. A worker is *old* if its process was told of a loss after
 * the worker had registered. The checks read the records that a commit writes, and so do not depend
 * on what etask believes about its epochs.
 */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import type { Part, Write } from "../../src/store/part.ts";
import { prefixRange } from "../../src/store/range.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import {
  isHeartbeatKey,
  nameOfKey,
  parseTaskKey,
  taskKey,
  workerKey,
  workerOfInFlightKey,
} from "../../src/task/keys/keyspace.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Histories } from "../network/network.ts";
import type { ProcessLink } from "../network/process-link.ts";
import type { RestoredWorld } from "./restored-world.ts";

/** Judges the commits of processes that were told of a loss. */
export class EpochCheck {
  readonly #world: RestoredWorld;
  readonly #restores: Histories;
  /** Each worker's process, and its losses before the registration. */
  readonly #workers = new Map<string, { readonly link: ProcessLink; readonly losses: number }>();
  /** The history in which each worker has last written under `hand/`. */
  readonly #activeIn = new Map<string, number>();
  /** The states of the running tasks before the current revision. */
  readonly #running = new Map<string, StateRecord>();

  constructor(world: RestoredWorld, restores: Histories) {
    this.#world = world;
    this.#restores = restores;
  }

  /** Takes every revision, also a lost one. */
  noteWorkers({ events }: WatchBatch): void {
    const link = this.#world.network.writer?.process.link;
    for (const event of events) {
      if (!link || event.type !== "put" || !isWorkerKey(event.key)) continue;
      const worker = nameOfKey(event.key);
      // A user who takes tasks by hand has no slots, and goes on like a producer.
      if (this.#workers.has(worker) || !fieldsIn(event.entry.value).concurrency) continue;
      this.#workers.set(worker, { link, losses: link.losses });
    }
  }

  /** Checks one kept revision. */
  step({ events }: WatchBatch): void {
    const { process, parts = [] } = this.#world.network.writer ?? {};
    const changed = new Set(events.map(({ key }) => key));
    for (const part of parts) {
      const writes = part.writes.filter(({ key }) => changed.has(key));
      if (process?.link?.losses) this.#checkPart(process.link, { ...part, writes });
    }
    for (const event of events) {
      const worker = workerOfInFlightKey(event.key);
      if (worker && event.type === "put") this.#activeIn.set(worker, this.#restores.history);
      const { id = "", part } = parseTaskKey(event.key) ?? {};
      if (part !== "state") continue;
      const state = event.type === "put" ? stateIn(event.entry.value) : undefined;
      if (state?.state === "running") this.#running.set(id, state);
      else this.#running.delete(id);
    }
  }

  #checkPart(link: ProcessLink, { guards, writes }: Part): void {
    const isRescue = guards.some(({ key, is }) => is === "absent" && isWorkerKey(key));
    for (const write of writes) {
      if (isRescue) this.#checkBlame(link, write);
      const worker = this.#authorOf(write, isRescue) ?? "";
      const owner = this.#workers.get(worker);
      if (owner?.link !== link || owner.losses === link.losses) continue;
      this.#world.fail("E1", write.key, `${worker} has changed it after the end of its epoch`);
    }
  }

  /** The worker in whose name a key is written, unless a surviving handler may write it. */
  #authorOf(write: Write, isRescue: boolean): string | undefined {
    const { key } = write;
    const worker = workerOfInFlightKey(key);
    if (write.op === "delete") {
      return worker && this.#world.network.storage.get(workerKey(worker)) ? worker : undefined;
    }
    if (worker || isWorkerKey(key)) return worker ?? nameOfKey(key);
    const { id = /^(?:step|log)\/([^#]+)#/.exec(key)?.[1], part } = parseTaskKey(key) ?? {};
    const before = this.#running.get(id ?? "");
    if (isRescue || (before?.began && !before.steps)) return undefined;
    if (part === undefined) return before?.worker;
    if (part !== "state") return undefined;
    const next = stateIn(write.value);
    if (next.state === "running") return next.worker;
    return this.#isOverdue(id ?? "", next) ? undefined : before?.worker;
  }

  /** Anybody may end an attempt whose total timeout, or grace for a cancel, is over. */
  #isOverdue(id: string, next: StateRecord): boolean {
    // While an undo is pending, the spec has the end.
    const spec = next.undo ? this.#world.network.storage.get(taskKey(id, "spec")) : undefined;
    const { cancel, reason } = (spec && decodeSpec(spec.value).ending) ?? next;
    return cancel?.forced === true || reason === "total-timeout";
  }

  #checkBlame(link: ProcessLink, write: Write): void {
    const { id = "", part } = parseTaskKey(write.key) ?? {};
    const before = this.#running.get(id);
    if (write.op !== "put" || part !== "state" || !before) return;
    const isBlamed = (stateIn(write.value).lost ?? 0) > (before.lost ?? 0);
    if (!isBlamed || (this.#activeIn.get(before.worker ?? "") ?? 0) >= link.toldIn) return;
    this.#world.fail("E3", id, `${link.process.name} blames it, although it knows of the restore`);
  }
}

/** The running states, entries under `hand/` and permits that name a worker which is gone. */
export function leftByLostWorkers(storage: MemoryStorage): string[] {
  const isGone = (worker: unknown) => typeof worker === "string" && !storage.get(workerKey(worker));
  const entriesOf = (prefix: string) =>
    storage.range(prefixRange(prefix), {}).entries.filter(({ key }) => !isHeartbeatKey(key));
  const states = entriesOf("task/").filter(({ key, value }) => {
    const state = key.endsWith("#state") ? stateIn(value) : undefined;
    return state?.state === "running" && isGone(state.worker);
  });
  const listed = entriesOf("hand/").filter(({ key }) => isGone(workerOfInFlightKey(key)));
  const permits = entriesOf("permit/").filter(({ value }) => {
    const { id, worker, at } = fieldsIn(value);
    // A task keeps some permits while it waits, and a start counts for its period.
    const state = storage.get(`task/${id}#state`);
    const isKept = state !== undefined && stateIn(state.value).kept !== undefined;
    return at === undefined && !isKept && isGone(worker);
  });
  return [...states, ...listed, ...permits].map(({ key }) => key);
}

function isWorkerKey(key: string): boolean {
  return key.startsWith("worker/") && !isHeartbeatKey(key);
}

function stateIn(value: Uint8Array): StateRecord {
  return fieldsIn(value) as unknown as StateRecord;
}
