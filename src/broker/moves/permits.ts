/**
 * Frees the permits of tasks.
 *
 * Usually, the part that changes a task's state also gives its permits back
 * (`task/records/index-entries.ts`). There is one exception: an attempt that took too long or did
 * not obey a cancellation may be ended while its handler still runs. Its permits stay taken until
 * its worker sees the handler end, or until a rescuer finds that worker dead. So a limit counts
 * running handlers, not records. A permit that a node needs is held (`limits/held-permits.ts`).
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

/** Frees all permits of an ended task. */
export function permitDeletes(state: StateRecord): Write[] {
  return permitsIn(state).map(del);
}

/** The state from which a task moves, without the permits that stay taken. */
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
 * Writes the permits that an attempt's next state lists again, because the task's format changes.
 */
export function permitsMoved(attempt: Attempt, next: StateRecord, format: TaskFormat): Write[] {
  const { id, fence, state, ready, position } = attempt;
  const permit = { id, worker: state.worker, fence };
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
 * stays away until `giveUp` aborts, the start counts for its period.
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
  /** A revision at which the task had the permits. It has moved on since then. */
  readonly since: Revision;
}

function isPermitOf(entry: Entry, { id, worker, since }: PermitsOf): boolean {
  const permit = readOr(entry, decodePermit);
  const isOwner = permit?.id === id && permit.worker === worker;
  return isOwner && (permit.fence ?? entry.modRevision) <= since;
}

/**
 * Records that the permits of an idle task can no longer be requested, because its handler has
 * outlived its attempt. Waiting tasks then request those of other idle tasks.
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
    const writes = [put(key, encodeJson({ fence: entry.modRevision, ...permit }))];
    await store.commit([{ guards: [keyUnchanged(key, entry.modRevision)], writes }]);
  }
}

/**
 * Frees permits that a task has left behind, unless it has kept them or another task has them now.
 *
 * @throws what the store throws, also when a read shows the task as it was before it moved on.
 */
export async function freePermits(
  store: Store,
  { id, parent, worker, since }: PermitsOf,
  keys: readonly string[],
): Promise<void> {
  const stateKey = taskKey(id, "state");
  for (const key of keys) {
    const free = async () => {
      const entry = await store.get(key);
      if (!entry || !isPermitOf(entry, { id, worker, since })) return true;
      const found = await store.get(stateKey);
      const state = found && readOr(found, decodeState);
      if (found && !state) return true;
      if (state && permitsIn(state).includes(key)) {
        if (state.state !== "running") return true;
        // Another worker may have taken the task between the two reads, which rewrites the permit.
        const now = await store.get(key);
        if (now?.modRevision !== entry.modRevision) return AGAIN;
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
 * Frees the permits of a vanished worker once all its tasks have moved on, except start permits,
 * which expire as usual. It reads the permits themselves, because a task may have been removed
 * while its handler still ran.
 *
 * The permits that are `inUse` stay. Returns whether there were none of these.
 */
export async function freePermitsOf(
  store: Store,
  worker: string,
  goneAt: Revision,
  inUse: { readonly tasks: ReadonlySet<string>; isLent(key: string): boolean },
): Promise<boolean> {
  const { entries } = await listAll(store, PERMITS_RANGE);
  const lent: Part[] = [];
  let isAll = true;
  for (const entry of entries) {
    if (budgetSemaphore(entry.key) !== undefined) continue;
    const permit = readOr(entry, decodePermit);
    if (permit?.worker !== worker || permit.at !== undefined) continue;
    const { id } = permit;
    if (id === undefined ? inUse.isLent(entry.key) : inUse.tasks.has(id)) isAll = false;
    else if (id === undefined) lent.push(freePart(entry.key, entry.modRevision));
    else await freePermits(store, { id, worker, since: goneAt }, [entry.key]);
  }
  await commitEach(store, lent);
  return isAll;
}
