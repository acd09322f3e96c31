/**
 * Builds the part of a call with `unique.replace` whose key has an entry: it cancels the holder,
 * creates the new task, and passes the entry to it. The entry's revision orders competing calls.
 *
 * The new task inherits the earlier holders that are still active. It is deferred until they have
 * ended (`moves/wait-for-replaced.ts`), and its worker checks how they did
 * (`moves/earlier-holders.ts`). No end deletes the entry, because it may name a later task by then;
 * the Beat does.
 */

import { del, lastWrites, type Part, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { requireReplaceable } from "../../task/enqueue/same-name.ts";
import {
  claimDeadlineKey,
  parseClaimDeadlineKey,
  replacedKey,
} from "../../task/keys/claim-keys.ts";
import { readOr, readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { formOf } from "../../task/records/form.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { decideCancel } from "../moves/cancel.ts";
import { holderOf, requireReadable } from "../moves/claim-holder.ts";
import { claimWrites, earlyCheck, firstClaim } from "../moves/claim-part.ts";
import { failedAhead, standingsOf } from "../moves/earlier-holders.ts";
import { deferredAtBirth } from "../moves/wait-for-replaced.ts";
import { enqueuePart } from "./enqueue.ts";

/**
 * The part that replaces whichever task holds `entry`. It reads like {@link enqueuePart}.
 *
 * @throws TagMismatchError (`TAG_MISMATCH`) when the holder may be another tenant's.
 */
export async function replacePart(
  store: Store,
  given: SpecRecord,
  entry: Entry,
  now: number,
): Promise<Part> {
  const { key: claim, modRevision } = entry;
  const holder = await holderOf(store, entry, now);
  if (holder) requireReadable(holder);
  if (holder?.task) requireReplaceable(given, holder.task.spec);
  const record = readOr(entry, decodeClaim);
  const last = holder?.id === record?.id ? holder?.task : undefined;
  const { earlier, settled, inDoubt } = await inheritance(store, entry, record, last, now);
  const cancel = last && (await cancelPart(store, last, given, now));
  if (last && (!cancel?.hasEnded || hasSteps(last.state))) earlier.push(last.id);
  const { key } = given.replace as { key: string };
  const spec = { ...given, replace: { key, ...(last && { of: last.id }) } };
  const own = enqueuePart(spec, formOf(spec).encode(spec), modRevision);
  const soon = (earlier.length > 0 || inDoubt) && { checkAt: earlyCheck(now) };
  const writes = [
    ...(record?.checkAt ? [del(claimDeadlineKey(record.checkAt, claim))] : []),
    // The holder may be about to read the mark of the doubt; `staleMarkDeletes` removes it later.
    ...settled.filter((id) => id !== inDoubt).map((id) => del(replacedKey(claim, id))),
    ...own.writes.filter(({ key }) => parseClaimDeadlineKey(key) === undefined),
    ...(await deferredAtBirth(store, spec, earlier)),
    ...(cancel?.writes ?? []),
    ...(last && !cancel?.hasEnded ? [put(replacedKey(claim, last.id), encodeRecord({}))] : []),
    ...claimWrites(claim, { ...firstClaim(spec), ...soon, earlier, ...(inDoubt && { inDoubt }) }),
  ];
  return {
    ...own,
    guards: [...own.guards, ...(cancel?.guards ?? [])],
    writes: lastWrites(writes),
  };
}

/** What the new task takes over. A doubt passes from a task that waits, or would still wait. */
async function inheritance(
  store: Store,
  entry: Entry,
  record: ClaimRecord | undefined,
  last: StoredTask | undefined,
  now: number,
) {
  const ids = [...(record?.earlier ?? []), ...(record && !last ? [record.id] : [])];
  const found = await standingsOf(store, entry, ids, record);
  if (last || !record || !found.inDoubt) return found;
  const { task } = await readRecords(store, record.id);
  return task && failedAhead(task, now) ? found : { ...found, inDoubt: undefined };
}

/** Cancels the holder, unless it is stopping already. */
async function cancelPart(store: Store, holder: StoredTask, next: SpecRecord, at: number) {
  const { state } = holder;
  const { unique, ...rest } = holder.spec;
  // The spec of a plain task that runs or undoes cannot be changed; see `restoredClaim`.
  const stays = unique === undefined || state?.state === "running" || isUndoing(state);
  const task = stays ? holder : { ...holder, spec: { ...rest, replace: { key: unique } } };
  const { part, answer } = await decideCancel(store, task, {
    reason: `Replaced by task ${next.id}`,
    at,
  });
  const guards = part?.guards ?? taskAsRead(holder);
  return { guards, writes: part?.writes ?? [], hasEnded: answer.outcome === "cancelled" };
}
