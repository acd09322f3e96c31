/** What lists and counts may say of a task. It uses none of the code that lists tasks. */
import { decodeTime } from "ulid";
import { fieldsIn } from "../../src/base/values/json.ts";
import { pagesOf, prefixRange } from "../../src/store/range.ts";
import type { Entry, Store } from "../../src/store/store.ts";
import type { SpecRecord } from "../../src/task/records/spec-record.ts";
import type { TaskState } from "../../src/task/records/state.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";

/** A stored task. */
export interface TaskFacts {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly state: TaskState;
  readonly isChild: boolean;
  /** It has failed at the top level, or its undo has. */
  readonly isDeadLetter: boolean;
  /** Readers no longer show it. */
  readonly isBeingRemoved: boolean;
  /** It has ended with a retention of 0. */
  readonly isUnkept: boolean;
  /** Such a success without steps, which the index leaves out. */
  readonly isFleeting: boolean;
  /** The time that `since` tests. */
  readonly changedMs: number;
  /** The time by which `latest` sorts. */
  readonly sortedMs: number;
}

/** The records of one task by their part, such as `spec` for `task/a#spec`. */
export type TaskRecords = ReadonlyMap<string, Entry>;

/** `whole` once lists may rely on the index, and `filling` during an upgrade. */
export type IndexPhase = "none" | "filling" | "whole";

const ULID_LENGTH = 26;
const UNDO_RUNS = 2;

/** The id and the part of a key under `task/`. */
export function partsOfKey(key: string): { id: string; part: string } | undefined {
  const [, id, part] = /^task\/([^#]+)#(.+)$/.exec(key) ?? [];
  return id && part ? { id, part } : undefined;
}

/** The phase of the index by the record `meta`. */
export function phaseOf(meta: Entry | undefined): IndexPhase {
  const { schema, unindexed } = fieldsIn(meta?.value);
  if (Number(schema ?? 0) < 4) return "none";
  return unindexed === undefined ? "whole" : "filling";
}

/** `undefined` without a spec. */
export function factsOf(id: string, records: TaskRecords): TaskFacts | undefined {
  if (!records.has("spec")) return undefined;
  const fields = (part: string) => fieldsIn(records.get(part)?.value);
  const spec = fields("spec") as unknown as SpecRecord;
  const stored = fields("state") as Partial<StateRecord>;
  const { state = spec.dueAt === undefined ? "pending" : "scheduled", at = spec.createdAt } =
    stored;
  const reports = state === "running" ? [fields("progress"), fields("cancel")] : [];
  const sequence = stored.sequence ?? spec.sequence ?? id.slice(-ULID_LENGTH);
  const isNew = state === "scheduled" && !stored.attempt;
  const enqueuedMs = isNew ? decodeTime(spec.sequence ?? id.slice(-ULID_LENGTH)) : 0;
  const enteredMs = state === "running" ? (stored.takenAt ?? 0) : Math.max(at, enqueuedMs);
  const isChild = spec.parent !== undefined;
  const isUnkept = stored.expireAt === at && !isChild && isFinal(state);
  return {
    id,
    name: spec.name,
    queue: stored.queue ?? spec.queue,
    state,
    isChild,
    isDeadLetter: state === "failed" && (!isChild || stored.undo === UNDO_RUNS),
    isBeingRemoved: fields("progress").removing === (records.get("state")?.modRevision ?? 0),
    isUnkept,
    isFleeting: isUnkept && state === "succeeded" && stored.steps !== 1,
    changedMs: Math.max(at, ...reports.map((report) => Number(report.at ?? 0))),
    sortedMs: state === "pending" ? decodeTime(sequence) : enteredMs,
  };
}

/** The tasks that readers show, sorted by id. */
export async function readFacts(store: Store): Promise<TaskFacts[]> {
  const tasks = new Map<string, Map<string, Entry>>();
  for await (const { entries } of pagesOf(store, prefixRange("task/"))) {
    for (const entry of entries) {
      const of = partsOfKey(entry.key);
      if (of) tasks.getOrInsertComputed(of.id, () => new Map()).set(of.part, entry);
    }
  }
  const facts = [...tasks].flatMap(([id, records]) => factsOf(id, records) ?? []);
  return facts.filter(({ isBeingRemoved }) => !isBeingRemoved);
}
