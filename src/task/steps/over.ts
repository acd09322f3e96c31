/**
 * Records that a task has ended while some of its steps may still be active: a key that keeps all
 * tasks below it from being taken, and a deadline entry for a Beat of a version that does not know
 * this key; compat(live, 0.5).
 */
import { decodeJson } from "../../base/values/json.ts";
import { del, put, type Write } from "../../store/part.ts";
import { deadlineWrite } from "../indexes/deadline-entries.ts";
import { overKey } from "../keys/step-keys.ts";
import { WITH_STEPS } from "../records/form.ts";
import { COMMON, checked, type RecordOf } from "../records/record-members.ts";

const OVER = {
  /** When the task ended. */
  at: "whole",
} as const;

/** `over/{id}` */
export interface OverRecord extends RecordOf<typeof OVER> {}

const asOver = checked(COMMON, OVER);

/** Records that a task ended at this time, and that some of its steps may still be active. */
export function overWrites(id: string, at: number): Write[] {
  return [deadlineWrite(at, id, WITH_STEPS), overWrite(id, at)];
}

/** Only the key, without the deadline entry. */
export function overWrite(id: string, at: number): Write {
  return put(overKey(id), WITH_STEPS.encode({ at } satisfies OverRecord));
}

/** Deletes both, once all steps have ended. */
export function overDeletes(id: string, { at }: OverRecord): Write[] {
  return [del(overKey(id)), del(WITH_STEPS.deadlineKey(at, id))];
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not such a record. */
export function decodeOver(bytes: Uint8Array): OverRecord {
  return asOver(decodeJson(bytes));
}
