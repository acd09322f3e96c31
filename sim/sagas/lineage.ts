/** Follows the runs of all tasks through the revisions of the store. */
import { isDeepStrictEqual } from "node:util";
import type { Revision, WatchBatch } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { HistoryCheck } from "../oracle/history-check.ts";
import { isNoted, type TaskStep, undoes } from "../oracle/task-step.ts";

/** A task between two changes of its spec. */
export interface Edition {
  readonly spec: SpecRecord;
  /** The revision that created the task. */
  readonly born: Revision;
  /** How often it has got another input or round. */
  readonly fresh: number;
}

/** A revision, and what it has done to tasks. */
export interface RevisionChanges extends WatchBatch {
  readonly steps: readonly TaskStep[];
  /** The specs that it has written or deleted, as they were before; `undefined` if new. */
  readonly specs: ReadonlyMap<string, SpecRecord | undefined>;
  /** The changes by which a task begins a new run. */
  readonly runs: readonly TaskStep[];
}

/** The editions of tasks, now and at each take. */
export class Lineage {
  readonly #history: HistoryCheck;
  readonly #now = new Map<string, Edition>();
  readonly #taken = new Map<string, Edition & { readonly generation: number }>();
  readonly #fences = new Map<string, Revision>();
  /** By task, the revision at which it last began a new run. */
  readonly newRuns = new Map<string, Revision>();
  /** The tasks that have `removing/{id}`. */
  readonly removing = new Set<string>();

  constructor(history: HistoryCheck) {
    this.#history = history;
  }

  /** Reads one revision, which `HistoryCheck` has replayed already. */
  step(batch: WatchBatch, steps: readonly TaskStep[]): RevisionChanges {
    const specs = new Map<string, SpecRecord | undefined>();
    for (const event of batch.events) {
      if (event.key.startsWith("removing/")) {
        this.removing[event.type === "put" ? "add" : "delete"](event.key.slice("removing/".length));
      }
      const { id = "", part } = parseTaskKey(event.key) ?? {};
      if (part !== "spec") continue;
      const before = this.#now.get(id);
      specs.set(id, before?.spec);
      if (event.type === "delete") {
        this.#now.delete(id);
        continue;
      }
      const spec = decodeSpec(event.entry.value);
      const fresh = before ? before.fresh + Number(isFresh(before.spec, spec)) : 0;
      this.#now.set(id, { spec, born: event.entry.createRevision, fresh });
    }
    for (const step of steps) this.#noteTake(step);
    const runs = steps.filter((step) => beginsRun(step, specs.get(step.id)));
    for (const { id, revision } of runs) this.newRuns.set(id, revision);
    return { ...batch, steps, specs, runs };
  }

  /** The task as it is. */
  now(id: string): Edition | undefined {
    return this.#now.get(id);
  }

  /** The task as an attempt has taken it. */
  at(id: string, fence: Revision): (Edition & { readonly generation: number }) | undefined {
    return this.#taken.get(`${id}@${fence}`);
  }

  /** The fence of the task's last attempt. */
  fenceOf(id: string): Revision {
    return this.#fences.get(id) ?? 0;
  }

  stateOf(id: string): StateRecord | undefined {
    return this.#history.tasks.get(id)?.state;
  }

  /** Whether a task exists and has not ended. */
  isOpen(id: string): boolean {
    return this.#now.has(id) && !isFinal(this.stateOf(id)?.state ?? "pending");
  }

  /** Whether a task is among the failed ones that are offered for a retry. */
  isListed(id: string): boolean {
    return (this.#history.tasks.get(id)?.failed.size ?? 0) > 0;
  }

  /** The tasks below a task, at any depth. */
  below(id: string): string[] {
    return [...this.#now.keys()].filter((each) => each.startsWith(`${id}/`));
  }

  #noteTake(step: TaskStep): void {
    const { id, revision, next } = step;
    const edition = this.#now.get(id);
    if (next?.state !== "running" || isNoted(step) || !edition) return;
    this.#taken.set(`${id}@${revision}`, { ...edition, generation: next.generation ?? 1 });
    this.#fences.set(id, revision);
  }
}

function isFresh(before: SpecRecord, next: SpecRecord): boolean {
  return (before.round ?? 1) !== (next.round ?? 1) || !isDeepStrictEqual(before.input, next.input);
}

/** A retry that only repeats failed undos begins no run. */
function beginsRun({ before, next, task }: TaskStep, old: SpecRecord | undefined): boolean {
  if (!before || !next || isFinal(next.state) || undoes(next)) return false;
  if (isFinal(before.state)) return true;
  return before.state === "running" && !!old && !!task.spec && isFresh(old, task.spec);
}
