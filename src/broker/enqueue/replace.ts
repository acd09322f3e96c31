/**
 * Enqueues a task with `unique.replace` when its unique key is in use.
 *
 * The store's entry for that key is the "claim", and the task that has the key is its "holder".
 * `replacePart` builds one `Part` (a conditional transaction) that cancels the holder, creates the
 * new task, and passes the claim to it. It applies only if the claim is unchanged, which orders
 * competing calls.
 *
 * A running task does not stop at once. So the claim lists the replaced tasks that are still active
 * ("earlier holders"), each of which has a marker key under `replaced/`, and the new task waits
 * until they have ended. If one of them may have done the work despite its cancel, the claim
 * records that as a "doubt", and the new task fails instead of running
 * (`moves/earlier-holders.ts`).
 *
 * The end of a task does not delete the claim, because it may name a later task by then. The Beat
 * checks the claim at its `checkAt`, and deletes it when it is no longer needed.
 */

import { del, lastWrites, type Part, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { checkOwnKey } from "../../task/enqueue/own-key.ts";
import { requireReplaceable } from "../../task/enqueue/same-name.ts";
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
import { holderOf, requireReadable } from "../moves/claim-holder.ts";
import { claimWrites, earlyCheck, firstClaim } from "../moves/claim-part.ts";
import { endOfDoubt, standingsOf } from "../moves/earlier-holders.ts";
import { deferredAtBirth } from "../moves/wait-for-replaced.ts";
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
  { spec: given, caller }: EncodedSpec,
  entry: Entry,
  now: number,
): Promise<Part> {
  const { key: claim, modRevision } = entry;
  const holder = await holderOf(store, entry, now);
  if (holder) requireReadable(holder);
  if (holder?.task) requireReplaceable(given, holder.task.spec);
  const record = readOr(entry, decodeClaim);
  // The holder is cancelled only if it is the claim's newest task; earlier ones already were.
  const toCancel = holder?.id === record?.id ? holder?.task : undefined;
  if (toCancel && toCancel.id === caller) checkOwnKey(given, toCancel.id, toCancel.state);
  const { earlier, settled, doubt } = await inheritance(store, entry, record, toCancel, now);
  const cancel = toCancel && (await cancelPart(store, toCancel, given, now));
  // Even a workflow that ends at once may have children that still run.
  if (toCancel && (!cancel?.hasEnded || hasSteps(toCancel.state))) earlier.push(toCancel.id);
  const replace = given.replace as NonNullable<SpecRecord["replace"]>;
  const spec = toCancel ? { ...given, replace: { ...replace, of: toCancel.id } } : given;
  const creation = enqueuePart(spec, formatOf(spec).encode(spec), modRevision);
  const earlierCheck = (earlier.length > 0 || doubt) && { checkAt: firstCheck(record, now) };
  const writes = [
    // The Beat's old check is dropped. So is that of `creation`; `claimWrites` adds the right one.
    ...(record?.checkAt ? [del(claimDeadlineKey(record.checkAt, claim))] : []),
    // Earlier holders that have stopped lose their markers. The one in doubt keeps its marker,
    // because the holder's worker may be about to read it; the Beat removes it later.
    ...settled.filter((id) => id !== doubt?.inDoubt).map((id) => del(replacedKey(claim, id))),
    ...creation.writes.filter(({ key }) => parseClaimDeadlineKey(key) === undefined),
    // If there are earlier holders, the new task is created as waiting for them.
    ...(await deferredAtBirth(store, spec, earlier)),
    ...(cancel?.writes ?? []),
    ...(toCancel && !cancel?.hasEnded
      ? [put(replacedKey(claim, toCancel.id), encodeRecord({}))]
      : []),
    ...claimWrites(claim, { ...firstClaim(spec), ...earlierCheck, earlier, ...doubt }),
  ];
  return {
    ...creation,
    guards: [...creation.guards, ...(cancel?.guards ?? [])],
    // Where several of these write the same key, the last one wins.
    writes: lastWrites(writes),
  };
}

/**
 * If a check is this overdue, the Beat has made it and has "parked" it: the Beat leaves its entry
 * in place, and watches the tasks instead (`beat/parked-checks.ts`).
 */
const PARKED_AFTER_MS = 60_000;

/**
 * When the Beat should check the claim: soon, but no later than was planned already, so that calls
 * in quick succession do not keep postponing the check.
 */
function firstCheck(record: ClaimRecord | undefined, now: number): number {
  const { checkAt = Infinity } = record ?? {};
  // Keeping the old time of a parked check would make the Beat reread all entries since then.
  const isParked = checkAt < now - PARKED_AFTER_MS;
  return Math.min(isParked ? Infinity : checkAt, earlyCheck(now));
}

/**
 * What the new task takes over from the claim: the earlier holders that are still active
 * (`earlier`), those that have stopped (`settled`), and the doubt. A doubt is passed on until it
 * has failed a task, so that somebody notices it, and then until that task would have been due
 * (`endOfDoubt`).
 */
async function inheritance(
  store: Store,
  entry: Entry,
  record: ClaimRecord | undefined,
  toCancel: StoredTask | undefined,
  now: number,
) {
  const ids = [...(record?.earlier ?? []), ...(record && !toCancel ? [record.id] : [])];
  const found = await standingsOf(store, entry.key, ids, record);
  if (!record || !found.doubt) return found;
  const { task } = toCancel ? { task: toCancel } : await readRecords(store, record.id);
  const doubtUntil = endOfDoubt(found.doubt, task);
  // The doubt has failed no task, or is resolved. It passes on only from a task that is replaced
  // now.
  if (doubtUntil === undefined) return toCancel ? found : { ...found, doubt: undefined };
  return { ...found, doubt: now < doubtUntil ? { ...found.doubt, doubtUntil } : undefined };
}

/**
 * The guards and writes that cancel the holder, and whether that ends it at once. There are no
 * writes if it is stopping already.
 */
async function cancelPart(store: Store, holder: StoredTask, next: SpecRecord, at: number) {
  const { state } = holder;
  const { unique, ...rest } = holder.spec;
  // The end of a task with plain `unique` deletes the claim, so its spec is changed to `replace`.
  // That is impossible while it runs or undoes its steps; `restoredClaim` repairs the claim then.
  const keepsSpec = unique === undefined || state?.state === "running" || isUndoing(state);
  const task = keepsSpec ? holder : { ...holder, spec: { ...rest, replace: { key: unique } } };
  const { part, answer } = await decideCancel(store, task, {
    reason: `Replaced by task ${next.id}`,
    at,
  });
  const guards = part?.guards ?? taskAsRead(holder);
  return { guards, writes: part?.writes ?? [], hasEnded: answer.outcome === "cancelled" };
}
