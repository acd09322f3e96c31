/**
 * Stops the `onFailed` hooks of a task that is retried or resolved. A hook (`moves/hook.ts`) is a
 * task of its own. If it ran after the retry, it could mark an order as failed that has succeeded.
 *
 * So the commit that retries or resolves a task also cancels its hooks. If a hook is running, the
 * new run waits until the hook has ended (`deferral.ts`). An operator may also retry the failed
 * hook itself. Each of these two commits applies only if the other's task is unchanged, so only one
 * wins.
 *
 * A hook that retries or resolves its own task is neither cancelled nor awaited; `byHook` is the id
 * of that hook. A workflow retries its failed children in later commits, so its spec stores
 * `byHook` for them.
 */

import type { Clock } from "../../base/time/clock.ts";
import { firstChange, untilKeys } from "../../coordination/until-keys.ts";
import { del, type Part, put } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { StoreError } from "../../store/store-errors.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { TaskEndedError } from "../../task/failure.ts";
import { missingHookKey } from "../../task/indexes/lasting-findings.ts";
import { findingKey } from "../../task/keys/diagnosis-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps, hookOfEnd, isUndoing } from "../../task/records/current.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { stepEnded } from "../../task/removal/belongings.ts";
import { cancelRunning, cancelWaiting } from "../moves/cancel.ts";

/**
 * The time that a cancelled hook gets to stop. It is longer than usual, because afterwards the new
 * run starts even if the hook has ignored its abort signal.
 */
const GRACE_MS = 60_000;

/** How long a caller waits for hooks to stop, and how often it checks them. */
const WAIT_MS = 10_000;
const POLL_MS = 1_000;

/**
 * Builds the transaction that cancels the unfinished hooks of an ended task. A hook that has failed
 * is no longer reported as a finding. It gets a cancel record too, which keeps `hookRetryGuard`
 * from allowing a retry of the hook after the task has been removed. `open` has the ids of the
 * hooks that may still run after the commit.
 */
export async function stopHooks(
  store: Store,
  task: StoredTask,
  at: number,
  byHook: string | undefined,
): Promise<Part & { readonly open: readonly string[] }> {
  const parts: Part[] = [];
  const open: string[] = [];
  const cancel = { reason: `Its task ${task.id} was retried or resolved`, at };
  for (const hook of await readHooksToStop(store, task, byHook)) {
    const state = currentState(hook.spec, hook.state);
    const unchanged = { guards: [stateAsRead(hook)], writes: [] };
    const isRunning = state.state === "running";
    if (isRunning || (hasSteps(state) && (await isOpen(store, hook)))) open.push(hook.id);
    const hasEndedOrIsEnding = isFinal(state.state) || isUndoing(state) || hook.cancel;
    if (state.state === "failed") {
      const request = put(taskKey(hook.id, "cancel"), encodeRecord({ ...cancel, graceMs: 0 }));
      parts.push({ ...unchanged, writes: [request, del(findingKey(hook.id, state.at))] });
    } else if (hasEndedOrIsEnding) {
      parts.push(unchanged);
    } else if (isRunning) {
      parts.push(cancelRunning(hook, state, { ...cancel, graceMs: GRACE_MS }).part ?? unchanged);
    } else {
      parts.push((await cancelWaiting(store, hook, state, cancel)).part ?? unchanged);
    }
  }
  const guards = parts.flatMap((part) => part.guards);
  return { guards, writes: parts.flatMap((part) => part.writes), open };
}

/** The hooks of a task that a new run has to wait for. */
export async function awaitedHooks(
  store: Store,
  task: StoredTask,
  byHook: string | undefined,
): Promise<StoredTask[]> {
  const awaited: StoredTask[] = [];
  for (const hook of await readHooksToStop(store, task, byHook)) {
    if (!(await isOpen(store, hook))) continue;
    // Nobody waits for a hook whose code no worker has any more; see `missing-hooks.ts`.
    const givenUp = await store.get(missingHookKey(hook.id));
    if (!givenUp) awaited.push(hook);
  }
  return awaited;
}

/** The hooks among `ids` that have not ended. */
async function idsStillOpen(store: Store, ids: readonly string[]): Promise<string[]> {
  const open: string[] = [];
  for (const hook of await readHooks(store, ids)) {
    if (await isOpen(store, hook)) open.push(hook.id);
  }
  return open;
}

/** Waits up to `WAIT_MS` for cancelled hooks to end, and returns those that may still run. */
export async function waitForHooksToStop(
  store: Store,
  clock: Clock,
  ids: readonly string[],
): Promise<readonly string[]> {
  const end = clock.monotonic() + WAIT_MS;
  const { signal } = new AbortController();
  let open = ids;
  try {
    while (open[0] !== undefined) {
      const after = await currentRevision(store);
      open = await idsStillOpen(store, open);
      if (open[0] === undefined || clock.monotonic() >= end) break;
      const wait = { after, signal, limit: { clock, ms: POLL_MS } };
      await untilKeys(store, [keyRange(taskKey(open[0], "state"))], wait, firstChange);
    }
  } catch (error) {
    // The caller's change is committed, so a failed read must not fail the call.
    if (!(error instanceof StoreError)) throw error;
  }
  return open;
}

/**
 * For the manual retry of a hook: checks that its task `id` still has the failure that started the
 * hook, and returns a guard that keeps this true until the commit.
 *
 * @throws TaskEndedError (`TASK_ENDED`) when its task was retried or resolved since.
 */
export async function hookRetryGuard(store: Store, hook: StoredTask, id: string): Promise<Part> {
  const read = await readRecords(store, id);
  // If the task has been removed, a cancel record on the hook shows a retry or resolve. That may
  // have been written since the hook was read, and changes no guarded key, so it is read again.
  const isCurrent = read.task
    ? hookOfEnd(read.task.state) === hook.id
    : hook.state?.state === "failed" && !(await store.get(taskKey(hook.id, "cancel")));
  if (isCurrent) return { guards: [stateAsRead(read)], writes: [] };
  throw new TaskEndedError(
    `Task ${hook.id} is the onFailed hook of task ${id}, which has since been retried, resolved ` +
      `or removed. It could mark a success as failed, so remove it: etask tasks remove ${hook.id}`,
  );
}

/** The hooks of a task, without `byHook` and the one that has retried the topmost workflow. */
async function readHooksToStop(store: Store, task: StoredTask, byHook: string | undefined) {
  const { hooks = [] } = task.state ?? {};
  const { parent } = task.spec;
  const spared = [byHook];
  if (parent && hooks.length > 0) {
    const root = await readRecords(store, parent.root ?? parent.id);
    spared.push(root.task?.spec.byHook);
  }
  const others = hooks.filter((id) => !spared.includes(id));
  return readHooks(store, others);
}

async function readHooks(store: Store, ids: readonly string[]) {
  const hooks: StoredTask[] = [];
  for (const id of ids) {
    const { task } = await readRecords(store, id);
    if (task) hooks.push(task);
  }
  return hooks;
}

/** Whether a hook, or any task below it, has not ended. */
async function isOpen(store: Store, { id, state }: StoredTask): Promise<boolean> {
  if (!state || !isFinal(state.state)) return true;
  for await (const below of hasSteps(state) ? tasksBelow(store, id) : []) {
    if (!stepEnded(below)) return true;
  }
  return false;
}
