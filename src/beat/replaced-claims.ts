/**
 * With `unique.replace`, a new task takes over the unique key (the claim) from earlier tasks, its
 * "earlier holders" (`broker/moves/earlier-holders.ts`). The Beat follows how these end.
 *
 * If one may have done the work (`doubt`), a task that still waits fails now, and not days later
 * when it is due, unless it has `replace: "always"`. The claim is removed with its markers once no
 * task needs it.
 */
import { holderOf, restoredClaim } from "../broker/moves/claim-holder.ts";
import { claimWrites, earlyCheck, nextCheck } from "../broker/moves/claim-part.ts";
import {
  endOfDoubt,
  refuses,
  staleMarkerDeletes,
  standingsOf,
  tooLate,
} from "../broker/moves/earlier-holders.ts";
import { endOverdue } from "../broker/moves/overdue.ts";
import { keysOfOpenTree } from "../broker/retry/deferral.ts";
import { del, keyUnchanged, lastWrites } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { claimOf } from "../task/define/claim.ts";
import type { FindPublished } from "../task/enqueue/published-definition.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import { readOr, readRecords, type StoredTask } from "../task/read/task-reader.ts";
import { currentState, generationOf, hasBegun, ownDueAt } from "../task/records/current.ts";
import { decodeClaim } from "../task/records/decode.ts";
import { isNewerRecord } from "../task/records/record-members.ts";
import type { ClaimRecord } from "../task/records/records.ts";
import { isFinal } from "../task/records/state.ts";
import type { Park } from "./parked-checks.ts";

/** Handles the entry under `deadline/` that names a claim; false if the claim has just changed. */
export async function judgeReplaced(
  store: Store,
  entry: Entry,
  { at, claim }: { readonly at: number; readonly claim: string },
  now: number,
  find: FindPublished,
  park: Park,
): Promise<boolean> {
  const found = await restoredClaim(store, claim, now);
  const record = found && readOr(found, decodeClaim);
  if (found && !record && isNewerRecord(found.value)) return true;
  const isDue = found && record?.checkAt === at;
  const next = isDue ? await nextClaimRecord(store, found, record, now, find, park) : record;
  if (next === "parked") return true;
  const writes = [
    del(entry.key),
    ...(await staleMarkerDeletes(store, claim, next)),
    ...(isDue ? (next ? claimWrites(claim, next) : [del(claim)]) : []),
  ];
  const guards = [
    keyUnchanged(entry.key, entry.modRevision),
    keyUnchanged(claim, found?.modRevision ?? 0),
  ];
  const [result] = await store.commit([{ guards, writes: lastWrites(writes) }]);
  return result?.applied === true;
}

/** Fails the claim's task if it must not start. Returns the next record, if one is needed. */
async function nextClaimRecord(
  store: Store,
  found: Entry,
  record: ClaimRecord,
  now: number,
  find: FindPublished,
  park: Park,
): Promise<ClaimRecord | "parked" | undefined> {
  const { id } = record;
  const { earlier, doubt } = await standingsOf(store, found.key, record.earlier ?? [], record);
  const read = await readRecords(store, id);
  const task = read.task && claimOf(read.task.spec) === found.key ? read.task : undefined;
  const next = { id, earlier, ...doubt };
  const isRecorded = earlier.length === (record.earlier?.length ?? 0);
  if (earlier.length > 0) {
    const keys = isRecorded && (await keysOfHolders(store, earlier));
    if (keys && park(keys, read.readRevision)) return "parked";
    return { ...next, checkAt: earlyCheck(now, task?.spec.createdAt) };
  }
  if (task && refuses(doubt, task.spec) && awaitsFirstStart(task)) {
    const why = "a task that it replaces may have done the work";
    const facts = tooLate(id, doubt.inDoubt);
    const hasFailed = await endOverdue(store, task, { to: "failed", why, facts }, now, find);
    // Retention may remove the refused task long before it would have been due.
    const first = hasFailed && { doubtUntil: task.spec.dueAt ?? 0 };
    return { ...first, ...next, checkAt: earlyCheck(now) };
  }
  const doubtUntil = (doubt && endOfDoubt(doubt, task)) ?? now;
  if (doubtUntil > now) return { ...next, doubtUntil, checkAt: nextCheck(now, doubtUntil) };
  if (!(await holderOf(store, found, now))) return undefined;
  const dueAt = task && ownDueAt(currentState(task.spec, task.state));
  const isOpenEnded =
    task && !isFinal(task.state?.state ?? "pending") && isRecorded && dueAt === undefined;
  if (isOpenEnded && park([awaitedKeyOf(id)], read.readRevision)) return "parked";
  return { ...next, checkAt: nextCheck(now, dueAt) };
}

/** The keys by which to await earlier holders; `undefined` if one has just stopped. */
async function keysOfHolders(store: Store, ids: readonly string[]) {
  const all: string[] = [];
  for (const id of ids) {
    const keys = await keysOfOpenTree(store, id);
    if (!keys) return undefined;
    all.push(...keys);
  }
  return all;
}

/** A task that a person has retried runs whatever its earlier holders did. */
function awaitsFirstStart({ spec, state }: StoredTask): boolean {
  const current = currentState(spec, state);
  const waits = current.state === "scheduled" || current.state === "pending";
  return waits && !hasBegun(current) && generationOf(current) === 1;
}
