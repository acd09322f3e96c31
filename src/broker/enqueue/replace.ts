/**
 * Enqueues a task with `unique.replace` when its unique key is in use. The store's entry for that
 * key is the "claim". One part cancels the task that holds it, creates the new task, and passes the
 * claim on. The part applies only if the claim is unchanged, which orders competing calls.
 *
 * A running task does not stop at once. So the claim lists the replaced tasks that are still active
 * (`earlier`), each of which has a marker under `replaced/`, and the new task waits for their end.
 * The end of a task does not delete the claim, which may name a later task by then. The Beat checks
 * the claim at its `checkAt`, and deletes it when it is no longer needed.
 *
 * A replaced task may have done the work despite its cancel. The claim records that as a "doubt"
 * (`moves/earlier-holders.ts`). Say that B replaces A, and A succeeds anyway. Then B fails instead
 * of running, so that somebody notices. If C replaces B before that, C inherits the doubt. Once a
 * task has failed for it, further tasks inherit it only until that task would have been due.
 */

import { del, lastWrites, type Part, put, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { requireReplaceable } from "../../task/enqueue/join-check.ts";
import { checkOwnKey } from "../../task/enqueue/own-key.ts";
import {
  claimDeadlineKey,
  parseClaimDeadlineKey,
  replacedKey,
} from "../../task/keys/claim-keys.ts";
import { readOr, readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { decideCancel } from "../moves/cancel.ts";
import { readClaimHolder, requireReadable } from "../moves/claim-holder.ts";
import { checkTimeWhileStopping, claimWrites, firstClaim } from "../moves/claim-part.ts";
import { classifyEarlierHolders, endOfDoubt } from "../moves/earlier-holders.ts";
import { initialDeferralWrites } from "../moves/wait-for-replaced.ts";
import { enqueuePart } from "./enqueue.ts";
import type { EncodedSpec } from "./spec.ts";

/**
 * Builds the part that replaces whichever task holds the claim `entry`. If it is refused, it
 * returns the same entries as {@link enqueuePart}.
 *
 * @throws TagMismatchError (`TAG_MISMATCH`) when the holder may be another tenant's.
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the holder's own handler makes the call.
 */
export async function replacePart(
  store: Store,
  { spec: requested, caller }: EncodedSpec,
  entry: Entry,
  now: number,
  isAdmitted = false,
): Promise<Part> {
  const { key: claim, modRevision } = entry;
  const holder = await readClaimHolder(store, entry, now);
  if (holder) requireReadable(holder);
  if (holder?.task) requireReplaceable(requested, holder.task.spec);
  const record = readOr(entry, decodeClaim);
  // The holder is cancelled only if it is the claim's newest task; earlier ones already were.
  const toCancel = holder?.id === record?.id ? holder?.task : undefined;
  if (toCancel && toCancel.id === caller) checkOwnKey(requested, toCancel.id, toCancel.state);
  const { earlier, settled, doubt } = await readEarlierHolders(store, entry, record, toCancel, now);
  const cancel = toCancel && (await cancelPart(store, toCancel, requested, now));
  // Even a workflow that ends at once may have children that still run.
  if (toCancel && (!cancel?.hasEnded || hasSteps(toCancel.state))) earlier.push(toCancel.id);
  const replace = requested.replace as NonNullable<SpecRecord["replace"]>;
  const spec = toCancel ? { ...requested, replace: { ...replace, of: toCancel.id } } : requested;
  const bytes = formatOf(spec).encode(spec);
  const creation = enqueuePart(spec, bytes, { staleClaim: modRevision, isAdmitted });
  const writes: Write[] = [];
  // The Beat's old check is dropped. So is that of `creation`; `claimWrites` adds the right one.
  if (record?.checkAt) writes.push(del(claimDeadlineKey(record.checkAt, claim)));
  // Earlier holders that have stopped lose their markers. The one in doubt keeps its marker,
  // because the holder's worker may be about to read it; the Beat removes it later.
  for (const id of settled) if (id !== doubt?.inDoubt) writes.push(del(replacedKey(claim, id)));
  writes.push(...creation.writes.filter(({ key }) => parseClaimDeadlineKey(key) === undefined));
  // If there are earlier holders, the new task is created as waiting for them, and not as pending.
  writes.push(...(await initialDeferralWrites(store, spec, earlier)), ...(cancel?.writes ?? []));
  if (toCancel && !cancel?.hasEnded) {
    writes.push(put(replacedKey(claim, toCancel.id), encodeRecord({})));
  }
  const needsCheckSoon = earlier.length > 0 || doubt;
  const check = needsCheckSoon && { checkAt: nextCheckAt(record, now) };
  writes.push(...claimWrites(claim, { ...firstClaim(spec), ...check, earlier, ...doubt }));
  const guards = [...creation.guards, ...(cancel?.guards ?? [])];
  // Where several writes have the same key, the last one wins.
  return { ...creation, guards, writes: lastWrites(writes) };
}

/** A check that is this overdue was made, and the Beat now watches the tasks instead of a time. */
const WATCHED_AFTER_MS = 60_000;

/**
 * When the Beat should check the claim: soon, but no later than was planned already, so that calls
 * in quick succession do not keep postponing the check.
 */
function nextCheckAt(record: ClaimRecord | undefined, now: number): number {
  const { checkAt = Infinity } = record ?? {};
  // Keeping the time of such an old check would make the Beat reread all entries since then.
  const isWatched = checkAt < now - WATCHED_AFTER_MS;
  return Math.min(isWatched ? Infinity : checkAt, checkTimeWhileStopping(now));
}

/** Sorts the replaced tasks into active (`earlier`) and `settled`, and finds the doubt, if any. */
async function readEarlierHolders(
  store: Store,
  entry: Entry,
  record: ClaimRecord | undefined,
  toCancel: StoredTask | undefined,
  now: number,
) {
  const ids = [...(record?.earlier ?? []), ...(record && !toCancel ? [record.id] : [])];
  const holders = await classifyEarlierHolders(store, entry.key, ids, record);
  if (!record || !holders.doubt) return holders;
  const { task } = toCancel ? { task: toCancel } : await readRecords(store, record.id);
  const doubtUntil = endOfDoubt(holders.doubt, task);
  // A doubt that has failed no task, or is resolved, passes on only from a task that is replaced
  // now.
  if (doubtUntil === undefined) return toCancel ? holders : { ...holders, doubt: undefined };
  return { ...holders, doubt: now < doubtUntil ? { ...holders.doubt, doubtUntil } : undefined };
}

/** Cancels the holder, which may end it at once. There are no writes if it is stopping already. */
async function cancelPart(store: Store, holder: StoredTask, next: SpecRecord, at: number) {
  const { state } = holder;
  const { unique, ...rest } = holder.spec;
  // The end of a task with plain `unique` deletes the claim, so its spec is changed to `replace`.
  // That is impossible while it runs or undoes; `moves/claim-holder.ts` then restores the claim.
  const keepsSpec = unique === undefined || state?.state === "running" || isUndoing(state);
  const task = keepsSpec ? holder : { ...holder, spec: { ...rest, replace: { key: unique } } };
  const reason = `Replaced by task ${next.id}`;
  const { part, answer } = await decideCancel(store, task, { reason, at });
  const guards = part?.guards ?? taskAsRead(holder);
  return { guards, writes: part?.writes ?? [], hasEnded: answer.outcome === "cancelled" };
}
