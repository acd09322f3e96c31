/**
 * Frees and rewrites permits in the cases that an ordinary change of state misses.
 *
 * A *permit* is a key that stands for one unit of a limit: a limit of three has three permits.
 *
 * | kind | listed in | normally freed |
 * |---|---|---|
 * | of an attempt | `state.permits` | when the attempt ends |
 * | of a whole task | `state.kept` | when the task ends |
 * | lent: a worker's own, for one task after another | no state | by that worker |
 * | start: one start under a rate limit | no state | by expiring |
 *
 * An attempt that took too long or ignored a cancel may be ended while its handler still runs. Its
 * permits then stay taken, so that the limit counts the handlers that really run. They are freed
 * here when the worker sees the handler end, or when another process finds that worker dead. A
 * permit that a call at an agent still needs stays taken even then (`holdingPermits`).
 */
import type { Runtime } from "../../base/async/loop.ts";
import { encodeJson, fieldsIn } from "../../base/values/json.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { listAll } from "../../coordination/follower.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { StoreBusyError, StoreUnavailableError } from "../../store/store-errors.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { budgetSemaphore, PERMITS_RANGE } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import type { ParentRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { TaskFormat } from "../../task/records/task-format.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { isPreemptibleIdle } from "./take.ts";

/** The keys of all permits that an attempt has. */
export function permitsIn({ permits = [], kept = [] }: StateRecord): readonly string[] {
  return [...permits, ...kept];
}

/**
 * Rewrites the permits that an attempt's `next` state lists, in the record `format` that the task
 * has from now on. A process that cannot read the task's state must not be able to read its permits
 * either, or it would free them as orphans.
 */
export function permitRewrites(attempt: Attempt, next: StateRecord, format: TaskFormat): Write[] {
  const { id, fence, state, ready, position } = attempt;
  const permit = { id, worker: state.worker, fence };
  // `preempt` tells waiting tasks that they may ask this idle task for the permit.
  const preempt = isPreemptibleIdle({ position, record: ready }) && { preempt: true };
  const { permits = [], kept = [] } = next;
  const running = next.state === "running" ? permits : [];
  return [
    ...running.map((key) => put(key, format.encodePermit({ ...permit, ...preempt }))),
    ...kept.map((key) => put(key, format.encodePermit(permit))),
  ];
}

/**
 * Frees the start permits of an attempt whose handler never began. Never rejects: if the store
 * stays unavailable until `giveUp` aborts, the start counts against the rate limit as usual.
 */
export async function freeUnusedStart(
  { store, runtime, giveUp }: { store: Store; runtime: Runtime; giveUp: AbortSignal },
  { start, fence }: Attempt,
): Promise<void> {
  const parts = (start?.permits ?? []).map((key) => freePermitPart(key, fence));
  if (parts.length === 0) return;
  await untilAnswered(() => store.commit(parts), runtime, giveUp).catch(() => {});
}

/** Frees a permit that is no longer needed, if it is unchanged since `revision`. */
export function freePermitPart(key: string, revision: Revision): Part {
  return { guards: [keyUnchanged(key, revision)], writes: [del(key)] };
}

/** The task and the worker whose permits to free. */
export interface PermitHolder {
  readonly id: string;
  readonly parent?: ParentRecord | undefined;
  readonly worker: string;
  /** A revision at which the task had the permits. Its attempt has ended since then. */
  readonly since: Revision;
}

/** Whether the permit belongs to that task and worker, and was not taken again after `since`. */
function isPermitOf(entry: Entry, { id, worker, since }: PermitHolder): boolean {
  const permit = readOr(entry, decodePermit);
  const isOwner = permit?.id === id && permit.worker === worker;
  return isOwner && (permit.fence ?? entry.modRevision) <= since;
}

/**
 * Removes the flag `preempt` from the permits of an idle task whose handler has outlived its
 * attempt, and so cannot be asked to return them. Waiting tasks then ask other idle tasks.
 */
export async function endPreemption(
  store: Store,
  holder: PermitHolder,
  keys: readonly string[],
): Promise<void> {
  for (const key of keys) {
    const entry = await store.get(key);
    if (!entry || !isPermitOf(entry, holder)) continue;
    const { preempt, ...permit } = fieldsIn(entry.value);
    if (!preempt) continue;
    // This write changes the permit's revision, so `fence` preserves the original one.
    const writes = [put(key, encodeJson({ fence: entry.modRevision, ...permit }))];
    await store.commit([{ guards: [keyUnchanged(key, entry.modRevision)], writes }]);
  }
}

/**
 * Frees the permits at `keys` that an ended attempt has left taken. Skips a permit that the task's
 * state still lists, or that another attempt has taken since.
 *
 * @throws what the store throws, also when a stale read shows the attempt as still running.
 */
export async function freePermits(
  store: Store,
  holder: PermitHolder,
  keys: readonly string[],
): Promise<void> {
  for (const key of keys) {
    const busy = () => new StoreBusyError(`The permit ${key} kept changing.`);
    await untilHeld(() => tryFreePermit(store, holder, key), busy);
  }
}

/** Frees one permit unless it must stay. Returns `AGAIN` if something has changed meanwhile. */
async function tryFreePermit(store: Store, holder: PermitHolder, key: string) {
  const { id, parent } = holder;
  const permit = await store.get(key);
  if (!permit || !isPermitOf(permit, holder)) return "done";
  const stateKey = taskKey(id, "state");
  const stateEntry = await store.get(stateKey);
  const state = stateEntry && readOr(stateEntry, decodeState);
  // An unreadable state may list the permit, so the permit stays.
  if (stateEntry && !state) return "done";
  if (state && permitsIn(state).includes(key)) {
    if (state.state !== "running") return "done";
    // Another worker may have taken the task between the two reads, which rewrites the permit.
    const reread = await store.get(key);
    if (reread?.modRevision !== permit.modRevision) return AGAIN;
    throw new StoreUnavailableError(`The store returned a stale state of task ${id}.`, "no");
  }
  const guards = [
    keyUnchanged(key, permit.modRevision),
    keyUnchanged(stateKey, stateEntry?.modRevision ?? 0),
  ];
  const task = { spec: { id, ...(parent && { parent }) }, state };
  const part = await holdingPermits(store, task, { guards, writes: [del(key)] });
  const [result] = await store.commit([part]);
  return result?.applied ? "done" : AGAIN;
}

/**
 * Frees the permits of a dead worker, after all its tasks were rescued. `goneAt` is a revision at
 * which the worker was gone. This scans the permits themselves, because a task may have been
 * removed while its handler still ran. Start permits are left to expire as usual.
 *
 * The permits that are `inUse` stay. Returns whether there were none.
 */
export async function freeDeadWorkersPermits(
  store: Store,
  worker: string,
  goneAt: Revision,
  inUse: { readonly tasks: ReadonlySet<string>; needsLentPermit(key: string): boolean },
): Promise<boolean> {
  const { entries } = await listAll(store, PERMITS_RANGE);
  const lentFrees: Part[] = [];
  let hasFreedAll = true;
  for (const entry of entries) {
    if (budgetSemaphore(entry.key) !== undefined) continue;
    const permit = readOr(entry, decodePermit);
    // Only a start permit has a time (`at`).
    if (permit?.worker !== worker || permit.at !== undefined) continue;
    const { id } = permit;
    // A lent permit names no task.
    const isInUse = id === undefined ? inUse.needsLentPermit(entry.key) : inUse.tasks.has(id);
    if (isInUse) hasFreedAll = false;
    else if (id === undefined) lentFrees.push(freePermitPart(entry.key, entry.modRevision));
    else await freePermits(store, { id, worker, since: goneAt }, [entry.key]);
  }
  await commitEach(store, lentFrees);
  return hasFreedAll;
}
