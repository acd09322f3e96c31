/**
 * Keeps permits taken after their task has given them up, because the work that they limit may go
 * on (`docs/guides/agents.md`). A permit is held:
 *
 * - while a call that the task or one of its steps made under the permit is open, or has left its
 *   node down, and while a step that was running at the end may still make such a call;
 * - while a map that the task's failure stops has tasks that could start with the permit;
 * - while a manual retry of the task uses the permit (`retry/begin-run.ts`).
 *
 * The commit that would delete such a permit writes a record under `held/` instead. From then on
 * the permit names no worker and no state lists it, so no rescuer, sweeper or removal of any
 * version frees it. Only {@link releaseHolds} does. The Beat calls that regularly, and others call
 * it when they have removed a reason.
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
import { currentState, generationOf, hasSteps, isUnstarted } from "../../task/records/current.ts";
import { decodeState } from "../../task/records/decode.ts";
import type { HoldRecord } from "../../task/records/limit-record.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { isFinal, type TaskState } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { hasClosed } from "../../task/steps/undo.ts";

/** A task that gives up permits. */
export interface PermitOwner extends Pick<StoredTask, "state"> {
  readonly spec: Pick<SpecRecord, "id" | "parent">;
  /** What its attempt knows of its calls to agents: a node has one, or none can be open. */
  readonly calls?: "at node" | "none" | undefined;
}

/** Changes a part that deletes permits of a task, so that it holds those that are still needed. */
export async function holdingPermits(store: Store, owner: PermitOwner, part: Part): Promise<Part> {
  const freed = part.writes.filter(({ op, key }) => op === "delete" && parsePermitKey(key));
  if (freed.length === 0) return part;
  const { spec, state: from, calls } = owner;
  const written = part.writes.find(({ key }) => key === taskKey(spec.id, "state"));
  const to = written?.op === "put" ? decodeState(written.value) : from;
  // Another input may give a workflow other keys.
  const dropsKept = from?.kept !== undefined && to?.kept === undefined;
  // A permit that a handler has left behind may be freed after its workflow was retried or removed.
  const steps = !to || (hasSteps(to) && (isFinal(to.state) || !written || dropsKept));
  const isCertain = calls === "at node" || (await stopsSiblings(store, spec, to));
  const mayBeAtNode = steps || calls !== "none";
  if (!isCertain && !(mayBeAtNode && (await hasNodes(store)))) return part;
  const holds = await mapConcurrent(freed, async ({ key }): Promise<HoldRecord[]> => {
    // A workflow takes a `running` permit each time it resumes, so its steps are older than that.
    const isResumed = steps && to?.state !== "succeeded" && from?.permits?.includes(key);
    const takenAt = isResumed ? 0 : ((await store.get(key))?.createRevision ?? 0);
    const record = { id: spec.id, permit: key, since: takenAt, ...(steps && { steps: 1 }) };
    const hold = { record, revision: Number.POSITIVE_INFINITY };
    const isHeld = isCertain || (await isAtNode(store, hold, (state) => !isFinal(state)));
    return isHeld ? [record] : [];
  });
  const held = holds.flat();
  if (held.length === 0) return part;
  const others = part.writes.filter(({ key }) => !held.some(({ permit }) => permit === key));
  return { ...part, writes: [...others, ...held.flatMap(holdWrites)] };
}

function holdWrites(record: HoldRecord): Write[] {
  return [
    put(record.permit, encodeRecord({ id: record.id, worker: "" })),
    put(heldKey(record), encodeRecord(record)),
  ];
}

/**
 * Frees the held permits that nothing needs any more, of the tasks whose ids begin with `prefix`.
 * Returns how many of them no call holds.
 */
export async function releaseHolds(store: Store, prefix = ""): Promise<number> {
  const holds = await listHolds(store, prefix);
  const calls = holds.length > 0 ? await listAcceptances(store) : [];
  const others = holds.filter((hold) => !calls.some((call) => callHolds(call, hold)));
  await readBounded(store, others, async (hold, store) => {
    if (await isNeeded(store, hold)) return;
    const key = heldKey(hold.record);
    const writes = [del(key), del(hold.record.permit)];
    await store.commit([{ guards: [keyUnchanged(key, hold.revision)], writes }]);
  });
  return others.length;
}

async function isNeeded(store: Store, hold: PermitHold): Promise<boolean> {
  const read = await readRecords(store, hold.record.id);
  if (mustKeepEntries(read)) return true;
  const { task, state } = read;
  if (task && state && !isFinal(state.state) && inherits(task.spec, hold.record)) return true;
  if (task && (await stopsSiblings(store, task.spec, state))) return true;
  // No step is taken after the end of its workflow.
  return isAtNode(store, hold, (step) => step === "running");
}

/** Whether a retry uses the held permit. If its spec lists the limit again, it takes its own. */
function inherits({ inherited, limits = [] }: SpecRecord, hold: HoldRecord): boolean {
  const { name } = parsePermitKey(hold.permit) ?? {};
  return Boolean(hold.inherited && inherited) && !limits.some((limit) => limit.name === name);
}

/** Reads the steps before the calls, because only a running step gets a call accepted. */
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

/** Whether a task's end stops its map, and the workflow has yet to cancel tasks of that map. */
async function stopsSiblings(
  store: Store,
  { id, parent }: PermitOwner["spec"],
  end: StateRecord | undefined,
): Promise<boolean> {
  if (!parent?.stops || !end || !isFinal(end.state) || end.state === "succeeded") return false;
  const entry = await store.get(taskKey(parent.id, "state"));
  const workflow = entry && readOr(entry, decodeState);
  if (entry && !workflow) return true;
  if (!workflow || hasClosed(workflow)) return false;
  if (generationOf(workflow) !== parent.generation) return false;
  const mapOf = (task: string) => task.slice(0, task.lastIndexOf("."));
  for await (const { task } of tasksBelow(store, parent.id)) {
    const isSibling = task.id !== id && task.spec.parent?.id === parent.id;
    if (isSibling && mapOf(task.id) === mapOf(id) && isUnstarted(task.state)) return true;
  }
  return false;
}
