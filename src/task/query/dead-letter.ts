/** Turns an entry under `failed/`, the summary of a failed task, into the object that users see. */

import type { Entry, Store } from "../../store/store.ts";
import { shownFailure, type TaskFailure } from "../failure.ts";
import { parseFailedKey } from "../keys/keyspace.ts";
import { readOr, readTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { decodeFailed } from "../records/decode.ts";
import type { FailReason } from "../records/entry-records.ts";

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
export function deadLetterIn(entry: Entry): DeadLetter | undefined {
  const key = parseFailedKey(entry.key);
  const record = key && readOr(entry, decodeFailed);
  if (!key || !record) return undefined;
  const { name, reason, attempt, error } = record;
  const { id, queue, at } = key;
  return { id, name, queue, reason, attempt, error: shownFailure(error), failedAt: new Date(at) };
}

/**
 * Applies `redact`, which removes what a user must not see, to a dead letter. `redact` takes a
 * whole task, so this reads the task. Returns `undefined` if the task has been removed.
 */
export async function redactedDeadLetter(
  store: Store,
  deadLetter: DeadLetter,
  redact: (task: TaskView) => TaskView,
): Promise<DeadLetter | undefined> {
  const task = await readTask(store, deadLetter.id);
  if (!task) return undefined;
  const redacted = redact({ ...viewOf(task), error: deadLetter.error });
  const { name, error = { name: "Error", message: "" } } = redacted;
  return { ...deadLetter, name, error };
}
