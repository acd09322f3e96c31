/** Tasks that this process has enqueued in a transaction which may still be open. */

import { holdProcess, releaseProcess } from "../base/async/hold-process.ts";
import { within } from "../base/async/within.ts";
import { REQUEST_PREFIX, unwritten } from "../store/inbox.ts";
import type { Store } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { joinTask, type StoredTask } from "../task/read/task-reader.ts";

/**
 * Waits until the task's transaction has ended, if it has one; rejects with the signal's reason.
 * Afterwards a read shows whether the task exists.
 */
export async function untilDecided(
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

/** The task as it will be after the commit, if its transaction is open now. */
export async function undecidedTask(store: Store, id: string): Promise<StoredTask | undefined> {
  const key = taskKey(id, "spec");
  const pending = store.inbox?.pending(key);
  if (!pending || !(await pending.isOpen())) return undefined;
  return joinTask([unwritten({ key, value: pending.value })], 0);
}
