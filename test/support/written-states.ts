import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { guardHolds, type Part } from "../../src/store/part.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { readOr } from "../../src/task/read/task-reader.ts";
import { decodeState } from "../../src/task/records/decode.ts";
import { COUNT_FIELDS } from "../../src/task/records/records.ts";
import {
  FIELDS_OF,
  isEnded,
  type SharedFields,
  STATE,
  type StateRecord,
} from "../../src/task/records/state-record.ts";
import { mayFollow } from "./transitions.ts";

/** A state that must not be written. */
export interface WrongState {
  readonly id: string;
  readonly what: string;
}

const OWN: readonly string[] = Object.values(FIELDS_OF).flat();
const UNCHECKED: readonly (keyof SharedFields)[] = ["agent", "by", "idle"];
const KNOWN = new Set(["v", ...Object.keys({ ...COUNT_FIELDS, ...STATE }), ...OWN, ...UNCHECKED]);

/**
 * The first wrong state that these parts would write if they were committed now. Every move has a
 * guard; by a part without one, a test plants what an older release or a fault has left.
 */
export function wrongStateIn(
  parts: readonly Part[],
  storage: Pick<MemoryStorage, "get">,
): WrongState | undefined {
  for (const { guards, writes } of parts) {
    for (const write of writes) {
      if (write.op !== "put" || !write.key.endsWith("#state") || guards.length === 0) continue;
      if (!guards.every((guard) => guardHolds(guard, storage.get(guard.key)))) break;
      const entry = storage.get(write.key);
      const what = faultOf(entry && readOr(entry, decodeState), write.value);
      if (what) return { id: parseTaskKey(write.key)?.id ?? write.key, what };
    }
  }
  return undefined;
}

function faultOf(before: StateRecord | undefined, value: Uint8Array): string | undefined {
  let next: StateRecord;
  try {
    next = decodeState(value);
  } catch (error) {
    return `its state cannot be read: ${error}`;
  }
  const stale = Object.keys(next).find((field) => !mayHave(next, field, before));
  if (stale) return `it is ${next.state}, but has the field ${stale}`;
  if (next.state === "scheduled" && !("dueAt" in next)) return "it is scheduled without dueAt";
  if (isEnded(next) && next.expireAt === undefined) return "it has ended without expireAt";
  if (!before || mayMove(before, next)) return undefined;
  return `${before.state} was followed by ${next.state}`;
}

function mayHave(state: StateRecord, field: string, before: StateRecord | undefined): boolean {
  // A field of a newer release is carried along.
  if (!KNOWN.has(field)) return before !== undefined && field in before;
  if (field === "kept") return !isEnded(state);
  if (field === "waitsFor" && state.state === "pending") return state.pausedAt !== undefined;
  const own: readonly string[] = FIELDS_OF[isEnded(state) ? "ended" : state.state];
  return own.includes(field) || !OWN.includes(field);
}

function mayMove(from: StateRecord, to: StateRecord): boolean {
  // An attempt notes something in its state, or is adopted.
  if (from.state === "running" && to.state === "running") return from.attempt === to.attempt;
  if (from.state !== "running" && to.resolved) return to.state === "succeeded";
  return mayFollow(from.state, to.state);
}
