/**
 * Stops a new run from waiting forever for an `onFailed` hook that a deploy has removed.
 *
 * A hook is a task, so it never ends if no worker has its code. While a run waits, `deferral.ts`
 * calls this file repeatedly. Once a hook has been missing for 20 seconds, the finding
 * `hook-missing` is stored. It tells the operator, and also records that no run waits for the hook
 * any more. The hook itself stays in its queue.
 *
 * A hook is "missing" if live workers serve its queue, and none of them knows its task type. A
 * queue without any workers may be scaled to zero, so the wait for its hooks goes on.
 */
import type { Clock } from "../../base/time/clock.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { missingHookWrite } from "../../task/indexes/lasting-findings.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { workersFor } from "../../task/read/missing-worker.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";

/** Long enough for the restart of the only worker that has the hook. */
const MISSING_MS = 20_000;

/** By hook id: when the hook was first seen to be missing, on the monotonic clock. */
export type MissingSince = Map<string, number>;

/**
 * Records a finding for each hook that has been missing for {@link MISSING_MS}. The caller keeps
 * `missingSince` between calls, and this function updates it.
 */
export async function giveUpMissing(
  store: Store,
  clock: Clock,
  hooks: readonly StoredTask[],
  missingSince: MissingSince,
): Promise<void> {
  const missing = await missingAmong(store, hooks);
  const now = clock.monotonic();
  const before = new Map(missingSince);
  missingSince.clear();
  const parts = missing.flatMap((hook) => {
    const since = before.get(hook.id) ?? now;
    missingSince.set(hook.id, since);
    if (now - since < MISSING_MS) return [];
    return [{ guards: taskAsRead(hook), writes: [missingHookWrite(hook, clock.now())] }];
  });
  if (parts.length > 0) await commitEach(store, parts);
}

/** The hooks that wait in a queue whose live workers all lack them. */
async function missingAmong(store: Store, hooks: readonly StoredTask[]): Promise<StoredTask[]> {
  const waiting = hooks.filter(({ spec, state }) =>
    ["pending", "scheduled"].includes(currentState(spec, state).state),
  );
  if (waiting.length === 0) return [];
  const workers = await readWorkers(store);
  return waiting.filter((hook) => workersFor(workers, hook).missing?.code === "unknown-kind");
}
