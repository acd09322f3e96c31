import type { Entry } from "../../store/store.ts";
import type { TaskFailure } from "../failure.ts";
import { parseFailedKey } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeFailed } from "../records/decode.ts";
import type { FailReason } from "../records/records.ts";

/** A failed task. `app.tasks.get` returns all that is known of it. */
export interface DeadLetter {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly reason: FailReason;
  /** Attempts begun. */
  readonly attempt: number;
  /** Name, code and the beginning of the message. */
  readonly error: TaskFailure;
  readonly failedAt: Date;
}

/** Reads an index entry; `undefined` if it is damaged, which is reported, or not from etask. */
export function readLetter(entry: Entry): DeadLetter | undefined {
  const key = parseFailedKey(entry.key);
  const record = key && readOr(entry, decodeFailed);
  if (!key || !record) return undefined;
  const { name, reason, attempt, error } = record;
  const { id, queue, at } = key;
  return { id, name, queue, reason, attempt, error, failedAt: new Date(at) };
}
