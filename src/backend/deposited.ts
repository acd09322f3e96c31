/**
 * Lets task handles and the dashboard deal with a task that this process has enqueued with `tx`,
 * inside the user's own PostgreSQL transaction.
 *
 * Such an enqueue leaves a *deposit*: a row in the store's `inbox` table, which becomes a task only
 * if the transaction commits. While the transaction is open, a read of the store does not find the
 * task. So a caller either waits for the transaction to end, or previews the task from the deposit.
 */

import { holdProcess, releaseProcess } from "../base/async/hold-process.ts";
import { within } from "../base/async/within.ts";
import { REQUEST_PREFIX, unwritten } from "../store/inbox.ts";
import type { Store } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { joinTask, type StoredTask } from "../task/read/task-reader.ts";

/**
 * Waits until the transaction that enqueued the task has committed or rolled back, and keeps the
 * process alive meanwhile. Afterwards a read shows whether the task exists. Returns at once if this
 * process knows of no such transaction. Rejects with the signal's reason when it aborts.
 *
 * Pass `isRequested` if the deposit is a *request*: not the task's ready-made records, but an order
 * that a process still has to carry out. Requests are listed under a different key.
 */
export async function untilTransactionEnds(
  store: Store,
  id: string,
  signal: AbortSignal | undefined,
  isRequested = false,
): Promise<void> {
  const pending = store.inbox?.pending(isRequested ? REQUEST_PREFIX + id : taskKey(id, "spec"));
  if (!pending) return;
  holdProcess();
  await within(pending.ended, { signals: signal ? [signal] : [] }).finally(releaseProcess);
  signal?.throwIfAborted();
}

/** While its transaction is open: the task as it will be after the commit, with revisions of 0. */
export async function uncommittedTask(store: Store, id: string): Promise<StoredTask | undefined> {
  const key = taskKey(id, "spec");
  const pending = store.inbox?.pending(key);
  if (!pending || !(await pending.isOpen())) return undefined;
  return joinTask([unwritten({ key, value: pending.value })], 0);
}
