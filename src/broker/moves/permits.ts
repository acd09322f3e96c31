/**
 * Frees and rewrites the permits of tasks in the cases that an ordinary change of state misses.
 *
 * A *permit* is a key that stands for one unit of a limit: a limit of three has three permits. A
 * task's state lists those that it has: `permits` while its handler runs, and `kept` until the task
 * has ended. A *start permit* belongs to a rate limit, is listed in no state, and expires by
 * itself.
 *
 * Normally the commit that changes a task's state also frees its permits
 * (`task/records/index-entries.ts`). But an attempt that took too long or ignored a cancel may be
 * ended while its handler still runs. Its permits then stay taken, so that the limit counts the
 * handlers that really run. They are freed here when the worker sees the handler end, or when
 * another process finds that worker dead. A permit that a call at an agent still needs stays taken
 * even then (`holdingPermits`).
 *
 * A `Part` is one conditional transaction: writes that apply only if all of its guards hold. An
 * attempt's `fence` is the revision at which it took its task.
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
import { decodePermit } from "../../task/records/decode-limit.ts";
import { amended, toRunning } from "../../task/records/next-state.ts";
import type { ParentRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { TaskFormat } from "../../task/records/task-format.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { givesBack } from "./take.ts";

/** The writes that free all permits in this state, for the commit that ends the task. */
export function permitDeletes(state: StateRecord): Write[] {
  return permitsIn(state).map(del);
}

/**
 * Returns the state `from` without the permits that must stay taken in a move to `to`. A move
 * deletes the permits that only the old state lists, so hiding them there leaves them in the store.
 */
export function withoutPermits(from: StateRecord, to: StateRecord): StateRecord {
  const kept = isFinal(to.state) ? undefined : from.kept;
  if (from.state !== "running") return amended(from, { kept });
  return toRunning(from, from.at, { permits: undefined, kept });
}

/** The keys of all permits that an attempt has. */
export function permitsIn({ permits = [], kept = [] }: StateRecord): readonly string[] {
  return [...permits, ...kept];
}

/**
 * Rewrites the permits that an attempt's `next` state lists, in the record `format` that the task
 * has from now on. A process that cannot read the task's state must not be able to read its permits
 * either, or it would free them as orphans.
 */
export function permitsMoved(attempt: Attempt, next: StateRecord, format: TaskFormat): Write[] {
  const { id, fence, state, ready, position } = attempt;
  const permit = { id, worker: state.worker, fence };
  // `preempt` tells waiting tasks that they may ask this idle task for the permit.
  const preempt = givesBack({ position, record: ready }) && { preempt: true };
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
  const parts = (start?.permits ?? []).map((key) => freePart(key, fence));
  if (parts.length === 0) return;
  await untilAnswered(() => store.commit(parts), runtime, giveUp).catch(() => {});
}

/** Frees a permit that is no longer needed, if it is unchanged since `revision`. */
export function freePart(key: string, revision: Revision): Part {
  return { guards: [keyUnchanged(key, revision)], writes: [del(key)] };
}

/** The task and the worker whose permits to free. */
export interface PermitsOf {
  readonly id: string;
  readonly parent?: ParentRecord | undefined;
  readonly worker: string;
  /** A revision at which the task had the permits. Its attempt has ended since then. */
  readonly since: Revision;
}

/** Whether the permit belongs to that task and worker, and was not taken again after `since`. */
function isPermitOf(entry: Entry, { id, worker, since }: PermitsOf): boolean {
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
  owner: PermitsOf,
  keys: readonly string[],
): Promise<void> {
  for (const key of keys) {
    const entry = await store.get(key);
    if (!entry || !isPermitOf(entry, owner)) continue;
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
  { id, parent, worker, since }: PermitsOf,
  keys: readonly string[],
): Promise<void> {
  const stateKey = taskKey(id, "state");
  for (const key of keys) {
    // Returns true when this key is dealt with, and `AGAIN` to be called again.
    const free = async () => {
      const entry = await store.get(key);
      if (!entry || !isPermitOf(entry, { id, worker, since })) return true;
      const found = await store.get(stateKey);
      const state = found && readOr(found, decodeState);
      // An unreadable state may list the permit, so the permit stays.
      if (found && !state) return true;
      if (state && permitsIn(state).includes(key)) {
        if (state.state !== "running") return true;
        // Another worker may have taken the task between the two reads, which rewrites the permit.
        const reread = await store.get(key);
        if (reread?.modRevision !== entry.modRevision) return AGAIN;
        throw new StoreUnavailableError(`The store returned a stale state of task ${id}.`, "no");
      }
      const guards = [
        keyUnchanged(key, entry.modRevision),
        keyUnchanged(stateKey, found?.modRevision ?? 0),
      ];
      const owner = { spec: { id, ...(parent && { parent }) }, state };
      const part = await holdingPermits(store, owner, { guards, writes: [del(key)] });
      const [result] = await store.commit([part]);
      return result?.applied ? true : AGAIN;
    };
    await untilHeld(free, () => new StoreBusyError(`The permit ${key} kept changing.`));
  }
}

/**
 * Frees the permits of a dead worker, after all its tasks were rescued. `goneAt` is a revision at
 * which the worker was gone. This scans the permits themselves, because a task may have been
 * removed while its handler still ran. Start permits are left to expire as usual.
 *
 * The permits that are `inUse` stay: those of the given `tasks`, and those for which `isLent` is
 * true. Returns whether no such permit was found.
 */
export async function freePermitsOf(
  store: Store,
  worker: string,
  goneAt: Revision,
  inUse: { readonly tasks: ReadonlySet<string>; isLent(key: string): boolean },
): Promise<boolean> {
  const { entries } = await listAll(store, PERMITS_RANGE);
  const lent: Part[] = [];
  let hasFreedAll = true;
  for (const entry of entries) {
    if (budgetSemaphore(entry.key) !== undefined) continue;
    const permit = readOr(entry, decodePermit);
    // Only a start permit has a time (`at`).
    if (permit?.worker !== worker || permit.at !== undefined) continue;
    const { id } = permit;
    // A permit without a task id is *lent*: the worker held it itself, for one task after another.
    if (id === undefined ? inUse.isLent(entry.key) : inUse.tasks.has(id)) hasFreedAll = false;
    else if (id === undefined) lent.push(freePart(entry.key, entry.modRevision));
    else await freePermits(store, { id, worker, since: goneAt }, [entry.key]);
  }
  await commitEach(store, lent);
  return hasFreedAll;
}
