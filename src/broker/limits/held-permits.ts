/**
 * Keeps a limit's permits taken while the work that they limit may still be going on.
 *
 * A permit is a key that stands for one unit of a limit. A task's permit is normally deleted in the
 * commit that stops or ends the task. But a call that the task made to an agent may continue on the
 * agent's node, and must still count. So callers pass that part through {@link holdingPermits},
 * which turns the deletion into a "hold". A hold lasts:
 *
 * - while a call that the task or one of its steps made under the permit is open, or has rebooted a
 *   node that is not back, and while a step that was running at the end may still make such a call;
 * - while the task's failure is stopping a `ctx.map`, whose other tasks could otherwise start with
 *   the permit before they are cancelled;
 * - while a manual retry of the task uses the permit (`retry/begin-run.ts`).
 *
 * A hold is a record under `held/`. Its permit names no worker, and no task's state lists it, so no
 * cleanup in any version of etask frees it. Only {@link releaseHolds} does. The Beat calls that
 * regularly, and others call it when they have removed one of the reasons above.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { del, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { acceptancesRange, parseAcceptanceKey } from "../../task/keys/call-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { heldKey, parsePermitKey } from "../../task/keys/limit-keys.ts";
import { NODES_RANGE } from "../../task/keys/node-keys.ts";
import { acceptanceIn, listAcceptances } from "../../task/nodes/acceptances.ts";
import { callHolds, listHolds, type PermitHold } from "../../task/nodes/node-permits.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type StoredTask,
} from "../../task/read/task-reader.ts";
import {
  currentState,
  generationOf,
  hasSteps,
  waitsForFirstStart,
} from "../../task/records/current.ts";
import { decodeState } from "../../task/records/decode.ts";
import type { HoldRecord } from "../../task/records/limit-record.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { isFinal, type TaskState } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { hasClosed } from "../../task/steps/undo.ts";

/** A task that gives up permits. */
export interface PermitOwner extends Pick<StoredTask, "state"> {
  readonly spec: Pick<SpecRecord, "id" | "parent">;
  /** What its attempt knows: a node has a call of the task, or none can be open. Else absent. */
  readonly calls?: "at node" | "none" | undefined;
}

/** Changes a part that deletes permits of a task, so that it holds those that are still needed. */
export async function holdingPermits(store: Store, owner: PermitOwner, part: Part): Promise<Part> {
  const deletions = part.writes.filter(({ op, key }) => op === "delete" && parsePermitKey(key));
  if (deletions.length === 0) return part;
  const { spec, state: oldState, calls } = owner;
  const stateWrite = part.writes.find(({ key }) => key === taskKey(spec.id, "state"));
  const newState = stateWrite?.op === "put" ? decodeState(stateWrite.value) : oldState;
  const coversSteps = stepsMayOutlastPermits(oldState, newState, stateWrite !== undefined);
  const mustHold = calls === "at node" || (await isStoppingMap(store, spec, newState));
  const mayHaveOpenCalls = coversSteps || calls !== "none";
  // In a store that has never had an agent, there are no calls to look for.
  if (!mustHold && !(mayHaveOpenCalls && (await hasNodes(store)))) return part;
  const holdsByPermit = await mapConcurrent(deletions, async ({ key }): Promise<HoldRecord[]> => {
    // Only calls made after the permit was taken count (`since`). But a workflow takes a new
    // `running` permit each time it resumes, so its steps are older, and all their calls count.
    const isRunningPermit = oldState?.permits?.includes(key);
    const coversAllCalls = coversSteps && isRunningPermit && newState?.state !== "succeeded";
    const since = coversAllCalls ? 0 : ((await store.get(key))?.createRevision ?? 0);
    const record = { id: spec.id, permit: key, since, ...(coversSteps && { steps: 1 }) };
    const hold = { record, revision: Number.POSITIVE_INFINITY };
    return mustHold || (await isAtNode(store, hold, (step) => !isFinal(step))) ? [record] : [];
  });
  const holds = holdsByPermit.flat();
  if (holds.length === 0) return part;
  const others = part.writes.filter(({ key }) => !holds.some(({ permit }) => permit === key));
  return { ...part, writes: [...others, ...holds.flatMap(holdWrites)] };
}

/** Whether the task may have steps that go on without its permits, so that their calls count. */
function stepsMayOutlastPermits(
  oldState: StateRecord | undefined,
  newState: StateRecord | undefined,
  writesState: boolean,
): boolean {
  // The task has been removed, and may have had steps.
  if (!newState) return true;
  // Another input may give the limits other keys, so the task loses the permits that it has `kept`.
  const losesKeptPermits = oldState?.kept !== undefined && newState.kept === undefined;
  // A part without a state frees what a handler has left behind, perhaps after a manual retry.
  return hasSteps(newState) && (isFinal(newState.state) || losesKeptPermits || !writesState);
}

function holdWrites(record: HoldRecord): Write[] {
  return [
    put(record.permit, encodeRecord({ id: record.id, worker: "" })),
    put(heldKey(record), encodeRecord(record)),
  ];
}

/**
 * Frees the held permits that nothing needs any more, of the tasks whose ids begin with `prefix`.
 * Returns the number of holds that no open call accounts for, whether or not it has freed them.
 */
export async function releaseHolds(store: Store, prefix = ""): Promise<number> {
  const holds = await listHolds(store, prefix);
  const calls = holds.length > 0 ? await listAcceptances(store) : [];
  const withoutCall = holds.filter((hold) => !calls.some((call) => callHolds(call, hold)));
  await readBounded(store, withoutCall, async (hold, store) => {
    if (await isNeeded(store, hold)) return;
    const key = heldKey(hold.record);
    const writes = [del(key), del(hold.record.permit)];
    await store.commit([{ guards: [keyUnchanged(key, hold.revision)], writes }]);
  });
  return withoutCall.length;
}

/** Whether one of the reasons for a hold still applies. It does if the task is unreadable. */
async function isNeeded(store: Store, hold: PermitHold): Promise<boolean> {
  const read = await readRecords(store, hold.record.id);
  if (mustKeepEntries(read)) return true;
  const { task, state } = read;
  if (task && state && !isFinal(state.state) && isUsedByRetry(task.spec, hold.record)) return true;
  if (task && (await isStoppingMap(store, task.spec, state))) return true;
  // No step starts after the end of its workflow, so only a running step can still make a call.
  return isAtNode(store, hold, (step) => step === "running");
}

/**
 * Whether a manual retry uses the held permit. It does not if its spec lists the limit again,
 * because it then takes a permit of its own.
 */
function isUsedByRetry({ inherited, limits = [] }: SpecRecord, hold: HoldRecord): boolean {
  const { name } = parsePermitKey(hold.permit) ?? {};
  return Boolean(hold.inherited && inherited) && !limits.some((limit) => limit.name === name);
}

/**
 * Whether a node has a call under the held permit, or a step may still make one (`mayCall`). The
 * steps are read before the calls. Only a running step gets a call accepted, so a step that ends
 * between the two reads has left its call's record by then.
 */
async function isAtNode(
  store: Store,
  hold: PermitHold,
  mayCall: (step: TaskState) => boolean,
): Promise<boolean> {
  const { id, steps } = hold.record;
  for await (const { task } of steps ? tasksBelow(store, id) : []) {
    if (mayCall(currentState(task.spec, task.state).state)) return true;
  }
  const { entries } = await listAll(store, acceptancesRange());
  return entries.some((entry) => {
    const call = acceptanceIn(entry);
    if (call) return callHolds(call, hold);
    // An unreadable call of the task or of one of its steps may still be open.
    const caller = parseAcceptanceKey(entry.key)?.id;
    return caller === id || caller?.startsWith(`${id}/`);
  });
}

async function hasNodes(store: Store): Promise<boolean> {
  const { entries } = await store.range(NODES_RANGE, { limit: 1 });
  return entries.length > 0;
}

/**
 * Whether the task's end stops the `ctx.map` to which it belongs, and its workflow has yet to
 * cancel tasks of that map which have not started.
 */
async function isStoppingMap(
  store: Store,
  { id, parent }: PermitOwner["spec"],
  end: StateRecord | undefined,
): Promise<boolean> {
  if (!parent?.stops || !end || !isFinal(end.state) || end.state === "succeeded") return false;
  const entry = await store.get(taskKey(parent.id, "state"));
  const workflow = entry && readOr(entry, decodeState);
  if (entry && !workflow) return true;
  if (!workflow || hasClosed(workflow)) return false;
  // The workflow has been retried or restarted since it created this task.
  if (generationOf(workflow) !== parent.generation) return false;
  // The tasks of a map have the ids `{workflow}/{step}.{index}`.
  const mapOf = (task: string) => task.slice(0, task.lastIndexOf("."));
  for await (const { task } of tasksBelow(store, parent.id)) {
    const isSibling = task.id !== id && task.spec.parent?.id === parent.id;
    if (isSibling && mapOf(task.id) === mapOf(id) && waitsForFirstStart(task.state)) return true;
  }
  return false;
}
