/**
 * The key `over/{id}` records that a workflow has ended while some of its child tasks may still be
 * active. It keeps them from being taken, until the Beat has cancelled them.
 */
import { decodeJson } from "../../base/values/json.ts";
import { del, put, type Write } from "../../store/part.ts";
import { treeStopKey } from "../keys/step-keys.ts";
import { COMMON, parserFor, type RecordOf } from "../records/record-schema.ts";
import { WITH_STEPS } from "../records/task-format.ts";

const OVER = {
  /** When the task ended. */
  at: "whole",
  /** 1: the workflow was cancelled without undos, so the Beat also looks for the no-undo marker. */
  marked: "number?",
} as const;

/** The value of `over/{id}`. */
export interface OverRecord extends RecordOf<typeof OVER> {}

const asOver = parserFor(COMMON, OVER);

/** Records that a task ended at this time, and that some of its steps may still be active. */
export function treeStopWrite(id: string, at: number, isMarked = false): Write {
  const record: OverRecord = isMarked ? { at, marked: 1 } : { at };
  return put(treeStopKey(id), WITH_STEPS.encode(record));
}

/**
 * Deletes the key, once all steps have ended. compat(data): releases up to 0.6.0 have also written
 * a deadline entry.
 */
export function treeStopDeletes(id: string, { at }: OverRecord): Write[] {
  return [del(treeStopKey(id)), del(WITH_STEPS.deadlineKey(at, id))];
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not such a record. */
export function decodeOver(bytes: Uint8Array): OverRecord {
  return asOver(decodeJson(bytes));
}
