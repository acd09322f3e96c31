/**
 * Decides whether a task with `unique.replace` may start.
 *
 * Such a task cancels the one that has its unique key, and takes over the key's claim
 * (`claim-part.ts`). The claim lists the replaced tasks that had not stopped yet, the *earlier
 * holders*. The new task waits until they have stopped. If one of them may have done the work
 * despite its cancel, that is a *doubt*. The new task then fails with `REPLACED_TOO_LATE`, so that
 * the work is not done twice.
 *
 * An ended task may be removed at any time, so each earlier holder has a marker key under
 * `replaced/`. The commit that ends the holder deletes the marker if the work was certainly not
 * done. So a marker whose task has ended or is gone means a doubt.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, keyUnchanged, put, type Write } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { claimOf } from "../../task/define/claim.ts";
import { failureOf, ReplacedTooLateError, type TaskFailure } from "../../task/failure.ts";
import { claimCopyKey, replacedKey } from "../../task/keys/claim-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { recordKey } from "../../task/keys/step-keys.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type StoredTask,
  type TaskRecords,
} from "../../task/read/task-reader.ts";
import {
  currentState,
  hadAtMostOnce,
  hasSteps,
  isInDoubt,
  mayHaveWorked,
} from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { attachedKey } from "../../task/steps/forgotten-steps.ts";
import { decodeStep } from "../../task/steps/step-record.ts";
import type { Outcome } from "./attempt-outcome.ts";
import { readOrRestoreClaim } from "./claim-holder.ts";
import { deferredOutcome, untilStopped } from "./defer.ts";
import { stoppingSteps } from "./stopping-steps.ts";
import { awaitedZombie, type Zombie } from "./zombie-markers.ts";

/** Most markers that one commit deletes. A claim usually has one or two. */
const MARKERS_MAX = 16;

/** An earlier holder may have done the work. The claim stores these fields. */
export interface Doubt {
  /** The id of that holder. */
  readonly inDoubt: string;
  /** Set once the doubt has failed a task; see {@link endOfDoubt}. */
  readonly doubtUntil?: number;
}

/**
 * Sorts the earlier holders `ids` into those that are still active (`earlier`) and those that have
 * stopped (`settled`), and returns the doubt, if any. A new doubt takes the place of the one
 * `recorded` in the claim, which may be about to end.
 */
export async function classifyEarlierHolders(
  store: Store,
  claim: string,
  ids: readonly string[],
  recorded: Partial<Doubt> = {},
): Promise<{ earlier: string[]; settled: string[]; doubt: Doubt | undefined }> {
  const earlier: string[] = [];
  const settled: string[] = [];
  let doubt: Doubt | undefined;
  let failedByDoubt: StoredTask | undefined;
  for (const id of ids) {
    const read = await readRecords(store, id);
    const status = await readStatus(store, claim, read);
    if (read.task && hasFailedByDoubt(read.task)) failedByDoubt ??= read.task;
    (status === "active" ? earlier : settled).push(id);
    if (status === "in-doubt" && id !== recorded.inDoubt) doubt ??= { inDoubt: id };
  }
  doubt ??= doubtIn(recorded);
  // The doubt may have failed one of these tasks just as it was being replaced. Its due time then
  // becomes `doubtUntil`, unless the doubt has one already.
  if (doubt && failedByDoubt) doubt = { doubtUntil: failedByDoubt.spec.dueAt ?? 0, ...doubt };
  return { earlier, settled, doubt };
}

function doubtIn({ inDoubt, doubtUntil }: Partial<Doubt>): Doubt | undefined {
  if (inDoubt === undefined) return undefined;
  return doubtUntil === undefined ? { inDoubt } : { inDoubt, doubtUntil };
}

/**
 * Until when further tasks with the key inherit a doubt: until the due time of the first task that
 * it has failed. Say a reminder may have been sent, so its replacement for 15:00 has failed. Other
 * replacements then fail until 15:00 too, and a later call is new work.
 *
 * `undefined` if the doubt has failed no task, or is resolved. `newest` is the claim's own task.
 */
export function endOfDoubt(doubt: Doubt, newest: StoredTask | undefined): number | undefined {
  // The newest task has succeeded: a person has resolved the doubt, or it has `replace: "always"`.
  if (newest?.state?.state === "succeeded") return undefined;
  if (doubt.doubtUntil !== undefined) return doubt.doubtUntil;
  return newest && hasFailedByDoubt(newest) ? (newest.spec.dueAt ?? 0) : undefined;
}

/**
 * `active`: the earlier holder or a task below it has not ended, or it is unreadable. `in-doubt`:
 * it may have done the work. `stopped`: it has not.
 */
type HolderStatus = "active" | "in-doubt" | "stopped";

async function readStatus(store: Store, claim: string, read: TaskRecords): Promise<HolderStatus> {
  if (mustKeepEntries(read)) return "active";
  const { id, task } = read;
  let statusBelow: HolderStatus = "stopped";
  if (task && claimOf(task.spec) === claim) {
    const state = currentState(task.spec, task.state);
    if (!isFinal(state.state)) return "active";
    if (hasSteps(state)) statusBelow = await readStatusBelow(store, read, state);
    if (statusBelow === "active") return "active";
    // A task with plain `unique` never deletes its marker, so its end state decides.
    const isPlain = task.spec.unique !== undefined;
    const didNoWork = !mayHaveWorked(state, hadAtMostOnce(task.spec, state));
    if (isPlain && didNoWork && statusBelow === "stopped") return "stopped";
  } else if (task) {
    // `signalOrStart` may have restarted it without the key, while its old children are stopping.
    if ((await stoppingSteps(store, task, 1)).length > 0) return "active";
  }
  const marker = await store.get(replacedKey(claim, id));
  return marker ? "in-doubt" : statusBelow;
}

/** The status of an ended workflow, as far as the tasks below it show. */
async function readStatusBelow(store: Store, workflow: TaskRecords, end: StateRecord) {
  const { id, stateRevision } = workflow;
  let hasDoubt = false;
  for await (const { task } of tasksBelow(store, id)) {
    const state = currentState(task.spec, task.state);
    if (!isFinal(state.state)) return "active";
    // A child that ended before the cancel was handled by its workflow, so only later ones count.
    // Clocks may disagree, so a later revision counts as well.
    const isLate = state.at >= (end.cancel?.at ?? end.at) || task.stateRevision > stateRevision;
    hasDoubt ||= isLate && (isInDoubt(state) || (await hasLastingEffect(store, task, id)));
  }
  return hasDoubt ? "in-doubt" : "stopped";
}

/**
 * Called before retention removes the children of the ended workflow `id`. If they show that the
 * work may have been done, and a claim still names the workflow, writes its marker so that the
 * doubt survives. Returns whether the children may be removed now.
 */
export async function prepareRemovalOfChildren(store: Store, id: string): Promise<boolean> {
  const read = await readRecords(store, id);
  if (!read.task?.spec.replace) return true;
  const claim = claimOf(read.task.spec) as string;
  const entry = (await store.get(claimCopyKey(claim))) ?? (await store.get(claim));
  const record = entry && readOr(entry, decodeClaim);
  const named = [record?.id, record?.inDoubt, ...(record?.earlier ?? [])];
  if (!entry || !named.includes(id)) return true;
  const status = await readStatus(store, claim, read);
  if (status !== "in-doubt") return status === "stopped";
  const key = replacedKey(claim, id);
  if (await store.get(key)) return true;
  // The Beat deletes the markers with the entry, so none may be written after that.
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  const [result] = await store.commit([{ guards, writes: [put(key, encodeRecord({}))] }]);
  return result?.applied === true;
}

/**
 * Whether an ended task below `root` has `atMostOnce` and may have done its work, and neither its
 * step nor one above it was undone.
 */
async function hasLastingEffect(store: Store, child: StoredTask, root: string): Promise<boolean> {
  const { spec, state } = child;
  if (!state || !hadAtMostOnce(spec, state) || !mayHaveWorked(state, true)) return false;
  for (let id = child.id; id.length > root.length;) {
    const parent = id.slice(0, id.lastIndexOf("/"));
    const key = recordKey(parent, attachedKey(id.slice(parent.length + 1), "undo"));
    const undo = await store.get(key);
    if (undo && readOr(undo, decodeStep)?.result === "undone") return false;
    id = parent;
  }
  return true;
}

/**
 * Checks a task with `replace` that was just taken. Returns `undefined` if its handler may begin.
 * Otherwise returns how to end the attempt: the task waits again, or fails. While the store is
 * unavailable, the check is repeated until `giveUp` aborts.
 */
export async function outcomeIfReplacedBlocks(
  { state, accepted }: Attempt,
  spec: SpecRecord,
  { store, runtime, giveUp }: { store: Store; runtime: Runtime; giveUp: AbortSignal },
): Promise<Outcome | undefined> {
  // If the task has steps, or an agent has accepted its call, it has passed this check before.
  if (hasSteps(state) || accepted) return undefined;
  const check = () => checkEarlier(store, spec, runtime.clock.now());
  return untilAnswered(check, runtime, giveUp);
}

async function checkEarlier(store: Store, spec: SpecRecord, now: number) {
  const claim = claimOf(spec) as string;
  const entry = await readOrRestoreClaim(store, claim, now);
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== spec.id) {
    // This task has been replaced too. If it tries to wait again, its cancel request ends it.
    const request = await store.get(taskKey(spec.id, "cancel"));
    return request && ({ kind: "snoozed", delayMs: 0 } as const);
  }
  const { awaited, doubt } = await readReplacedWork(store, spec, claim, record);
  // This is rare: usually the task stays scheduled for as long (`wait-for-replaced.ts`).
  if (awaited) return deferredOutcome(untilStopped(awaited.id));
  if (!mustFailByDoubt(doubt, spec)) return undefined;
  return { kind: "failed", ...replacedTooLateFailure(spec.id, doubt.inDoubt) } as const;
}

/**
 * What a task with `replace` waits for: an earlier holder that is active, or a "zombie", a handler
 * of a replaced task that still runs although its attempt has ended.
 */
export type ReplacedWork =
  { readonly is: "replaced"; readonly id: string } | ({ readonly is: "zombie" } & Zombie);

/** What keeps the claim's newest task from starting. A task that must fail awaits no zombie. */
export async function readReplacedWork(
  store: Store,
  spec: SpecRecord,
  claim: string,
  record: ClaimRecord,
): Promise<{ awaited: ReplacedWork | undefined; doubt: Doubt | undefined }> {
  // The commit that ends a task also records its zombie. So the tasks are read first and the
  // zombies afterwards; the other way round, an end between the reads would hide both.
  const { earlier, doubt } = await classifyEarlierHolders(
    store,
    claim,
    record.earlier ?? [],
    record,
  );
  if (earlier[0] !== undefined) return { awaited: { is: "replaced", id: earlier[0] }, doubt };
  const zombie = mustFailByDoubt(doubt, spec) ? undefined : await awaitedZombie(store, spec);
  return { awaited: zombie && { is: "zombie", ...zombie }, doubt };
}

/** Whether a doubt fails the task. It never does with `replace: "always"`. */
export function mustFailByDoubt(doubt: Doubt | undefined, { replace }: SpecRecord): doubt is Doubt {
  return doubt !== undefined && !replace?.always;
}

/** The failure of a task whose earlier holder may have done the work. */
export function replacedTooLateFailure(
  id: string,
  holderId: string,
): { error: TaskFailure; reason: "no-retry" } {
  const { stack: _ours, ...error } = failureOf(new ReplacedTooLateError(id, holderId));
  return { error, reason: "no-retry" };
}

/** Whether a doubt has failed the task, and its due time has not come yet. */
export function hasFailedBeforeDue(task: StoredTask, now: number): boolean {
  return hasFailedByDoubt(task) && (task.spec.dueAt ?? now) > now;
}

function hasFailedByDoubt({ spec, state }: StoredTask): boolean {
  const hasFailed = state?.state === "failed" && state.error?.code === "REPLACED_TOO_LATE";
  return hasFailed && spec.replace !== undefined;
}

/**
 * The writes that delete a claim's keys under `replaced/`, except those that the given record still
 * needs. These keys are the markers and a backup copy of the claim, whose key is their common
 * prefix.
 */
export async function staleMarkerDeletes(
  store: Store,
  claim: string,
  { earlier = [], inDoubt }: Pick<ClaimRecord, "earlier" | "inDoubt"> = {},
): Promise<Write[]> {
  const copy = claimCopyKey(claim);
  const { entries } = await store.range(prefixRange(copy), { limit: MARKERS_MAX });
  // The marker of the holder in doubt stays too: a worker may have read the claim before the doubt
  // was written into it, and then relies on the marker.
  const needed = [...earlier, ...(inDoubt ? [inDoubt] : [])].map((id) => replacedKey(claim, id));
  if (earlier.length > 0) needed.push(copy);
  return entries.flatMap(({ key }) => (needed.includes(key) ? [] : del(key)));
}
