/**
 * The entry point for the types of a task's stored records, whose keys `contributing/keyspace.md`
 * lists. This file itself has the entries that list a waiting task (`ready/` and `due/`), the
 * store's record `meta`, and the function that encodes all records as JSON.
 */
import { stringifyStored } from "../../base/non-finite.ts";
import type { CountFieldTypes, Counts } from "./counts.ts";
import type { CancelDetails } from "./entry-records.ts";
import type { RecordOf } from "./record-schema.ts";
import type { SpecFieldTypes, SpecRecord } from "./spec-record.ts";
import type { TaskState } from "./state.ts";
import type { AsleepRecord, DeferredRecord, WaitFieldTypes } from "./wait-records.ts";

export * from "./counts.ts";
export type * from "./entry-records.ts";
export * from "./spec-record.ts";
export * from "./wait-records.ts";

/** The field types that the tables of a task's state and ready entry can name. */
export interface TaskFieldTypes extends SpecFieldTypes, CountFieldTypes, WaitFieldTypes {
  readonly state: TaskState;
  readonly sequence: string;
  readonly cancel: CancelDetails;
  readonly asleep: AsleepRecord;
  readonly deferred: DeferredRecord;
}

/** The field `v` of a record. Readers ignore unknown fields, so adding one does not raise it. */
export const RECORD_VERSION = 1;

/** The checked fields of {@link ReadyRecord}, besides the counters (`Counts`) and its spec. */
export const READY = {
  id: "id",
  name: "text",
  /** When it became ready, if its position in the queue is that of an earlier time. */
  since: "number?",
  /** A copy of `reserved` in the task's state: the agent that keeps a slot for it. */
  reserved: "text?",
  expiresAt: "number?",
  parent: "parent?",
  limits: "limits?",
  atMostOnce: "number?",
  round: "whole?",
} as const;

/** `ready/…`: enough to take a task without reading its records, and its spec if that is small. */
export interface ReadyRecord extends Partial<Counts>, RecordOf<typeof READY, TaskFieldTypes> {
  readonly preempt?: true;
  /** Present if and only if `task/{id}#state` exists; both were then written in one commit. */
  readonly attempt?: number;
  readonly spec?: SpecRecord;
}

/** `due/…`: the task that becomes ready, with its whole spec if it has no state and is small. */
export interface DueRecord extends Pick<SpecRecord, "id" | "name"> {
  /** If many tasks are due at once, the Beat queues those with a higher priority first. */
  readonly priority?: number;
  /** For the counts of queues; absent before 0.5.0; compat(data). */
  readonly queue?: string;
  readonly spec?: SpecRecord;
}

/** Who has resolved a task or a step, when and why. */
export interface ResolvedRecord {
  readonly at: number;
  readonly by?: string;
  readonly reason?: string;
}

/** `meta`: the one record that describes the whole store. */
export interface MetaRecord {
  /** Version of the key layout. */
  readonly schema: number;
  readonly createdAt: number;
  /** 1 until an app opens the store that uses a feature of a layout above 1, such as a codec. */
  readonly unused?: number;
  /** Since layout 3: a random text, from which the `seed` of each schedule's task is derived. */
  readonly salt?: string;
  /** While an upgrade fills the index of tasks: the first key of the tasks that it may lack. */
  readonly unindexed?: string | undefined;
}

/** Writes a record. */
export type RecordEncoder = (record: object) => Buffer;

/** Creates an encoder for records of a version: `v` first, then the fields in their order. */
export function recordEncoder(version: number): RecordEncoder {
  const head = `{"v":${version}`;
  const opening = Buffer.from(`${head},`);
  return (record) => {
    const members = stringifyStored(record);
    if (members === "{}") return Buffer.from(`${head}}`, "latin1");
    // This yields `{"v":1,…}` without concatenating the JSON: write it behind the head, and then
    // overwrite its opening brace with the comma.
    const bytes = Buffer.allocUnsafe(head.length + Buffer.byteLength(members));
    bytes.write(members, head.length, "utf8");
    bytes.set(opening);
    return bytes;
  };
}

/** Encodes records that every version of etask may read. */
export const encodeRecord: RecordEncoder = recordEncoder(RECORD_VERSION);
