/**
 * The Beat's check of a unique key that is used with `unique.replace`.
 *
 * With that option, a new task cancels the task that has its unique key, and takes the key over.
 * The key's record in the store, the "claim", then names the newest task, the replaced tasks that
 * have not stopped yet (`earlier`), and the time of the next check (`checkAt`). That check does one
 * of these things:
 *
 * - While replaced tasks are still active, it plans another check.
 * - If a replaced task may have done the work despite its cancel (`doubt`), it fails the waiting
 *   new task now, and not days later when that is due. `replace: "always"` turns this off.
 * - Once no task needs the claim, it deletes it, with its markers under `replaced/`.
 *
 * If another check is pointless until some task changes, the Beat "parks" it and watches the tasks
 * (`parked-checks.ts`). `broker/moves/earlier-holders.ts` explains how a doubt arises.
 */
import { readClaimHolder, readOrRestoreClaim } from "../broker/moves/claim-holder.ts";
import {
  checkTimeAfterDue,
  checkTimeWhileStopping,
  claimWrites,
} from "../broker/moves/claim-part.ts";
import {
  classifyEarlierHolders,
  endOfDoubt,
  mustFailByDoubt,
  replacedTooLateFailure,
  staleMarkerDeletes,
} from "../broker/moves/earlier-holders.ts";
import { endOverdue } from "../broker/moves/overdue.ts";
import { keysOfOpenTree } from "../broker/retry/deferral.ts";
import { del, keyUnchanged, lastWrites } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { claimOf } from "../task/define/claim.ts";
import { claimCopyKey } from "../task/keys/claim-keys.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import { readOr, readRecords, type StoredTask } from "../task/read/task-reader.ts";
import { continuesAt, currentState, generationOf, hasBegun } from "../task/records/current.ts";
import { decodeClaim } from "../task/records/decode.ts";
import { isNewerRecord } from "../task/records/record-schema.ts";
import type { ClaimRecord } from "../task/records/records.ts";
import { isFinal } from "../task/records/state.ts";
import type { DueCheck } from "./parked-checks.ts";

/** Checks the claim that an entry under `deadline/` names, and deletes or replaces the entry. */
export async function checkUniqueClaim(
  check: DueCheck,
  { at, claim }: { readonly at: number; readonly claim: string },
): Promise<boolean> {
  const { store, entry, now } = check;
  // An absent claim may be taken and then deleted by the end of a replaced task. Only its copy
  // shows that, so the copy is read first.
  const copy = claimCopyKey(claim);
  const copyEntry = await store.get(copy);
  const claimEntry = await readOrRestoreClaim(store, claim, now);
  const record = claimEntry && readOr(claimEntry, decodeClaim);
  // A record of a newer etask is left alone.
  if (claimEntry && !record && isNewerRecord(claimEntry.value)) return true;
  // If the claim has another check time by now, this entry is outdated, and the claim stays.
  const isDue = claimEntry && record?.checkAt === at;
  const next = isDue ? await advanceClaim(check, claimEntry, record) : record;
  if (next === "parked") return true;
  const writes = [del(entry.key), ...(await staleMarkerDeletes(store, claim, next))];
  if (isDue) writes.push(...(next ? claimWrites(claim, next) : [del(claim)]));
  const guards = [
    keyUnchanged(entry.key, entry.modRevision),
    keyUnchanged(claim, claimEntry?.modRevision ?? 0),
    keyUnchanged(copy, copyEntry?.modRevision ?? 0),
  ];
  const [result] = await store.commit([{ guards, writes: lastWrites(writes) }]);
  return result?.applied === true;
}

/**
 * Fails the claim's newest task if it must not start. Returns the claim's next record, `"parked"`
 * if the check was parked, or `undefined` if the claim can be deleted.
 */
async function advanceClaim(
  { store, now, findDefinition, park }: DueCheck,
  claimEntry: Entry,
  record: ClaimRecord,
): Promise<ClaimRecord | "parked" | undefined> {
  const { id } = record;
  const { earlier, doubt } = await classifyEarlierHolders(
    store,
    claimEntry.key,
    record.earlier ?? [],
    record,
  );
  const read = await readRecords(store, id);
  const task = read.task && claimOf(read.task.spec) === claimEntry.key ? read.task : undefined;
  const next = { id, earlier, ...doubt };
  // Parking writes nothing, so it is possible only if the stored list is still right.
  const isListCurrent = earlier.length === (record.earlier?.length ?? 0);
  if (earlier.length > 0) {
    const keys = isListCurrent && (await keysOfHolders(store, earlier));
    if (keys && park(keys, read.readRevision)) return "parked";
    return { ...next, checkAt: checkTimeWhileStopping(now, task?.spec.createdAt) };
  }
  if (task && mustFailByDoubt(doubt, task.spec) && awaitsFirstStart(task)) {
    const why = "a task that it replaces may have done the work";
    const end = { to: "failed", why, fields: replacedTooLateFailure(id, doubt.inDoubt) } as const;
    const hasFailed = await endOverdue(store, task, end, now, findDefinition);
    // Further calls with this key inherit the doubt until the failed task would have been due. That
    // time is stored in the claim, because retention may remove the task long before.
    // If `next` already has a `doubtUntil`, that one stays.
    const firstRefusal = hasFailed && { doubtUntil: task.spec.dueAt ?? 0 };
    return { ...firstRefusal, ...next, checkAt: checkTimeWhileStopping(now) };
  }
  const doubtUntil = (doubt && endOfDoubt(doubt, task)) ?? now;
  if (doubtUntil > now) return { ...next, doubtUntil, checkAt: checkTimeAfterDue(now, doubtUntil) };
  if (!(await readClaimHolder(store, claimEntry, now))) return undefined;
  const dueAt = task && continuesAt(currentState(task.spec, task.state));
  // The task is active and waits for no particular time, so nothing tells when to check again.
  const isOpenEnded =
    task && !isFinal(task.state?.state ?? "pending") && isListCurrent && dueAt === undefined;
  if (isOpenEnded && park([awaitedKeyOf(id)], read.readRevision)) return "parked";
  return { ...next, checkAt: checkTimeAfterDue(now, dueAt) };
}

/**
 * The keys to watch for changes of the replaced tasks and their children; `undefined` if one of
 * them has just stopped.
 */
async function keysOfHolders(store: Store, ids: readonly string[]) {
  const all: string[] = [];
  for (const id of ids) {
    const keys = await keysOfOpenTree(store, id);
    if (!keys) return undefined;
    all.push(...keys);
  }
  return all;
}

/**
 * Whether a task waits and has never begun. Its generation is above 1 after a manual retry, and a
 * task that a person has retried runs whatever its replaced tasks did.
 */
function awaitsFirstStart({ spec, state }: StoredTask): boolean {
  const current = currentState(spec, state);
  const waits = current.state === "scheduled" || current.state === "pending";
  return waits && !hasBegun(current) && generationOf(current) === 1;
}
