/**
 * Builds the part of a call with `unique.replace` whose key has an entry: it cancels the holder,
 * creates the new task, and passes the entry to it. The entry's revision orders competing calls.
 *
 * Replaced tasks that still run are the key's earlier holders. The new task waits until they have
 * ended (`moves/wait-for-replaced.ts`), and its worker checks how they did
 * (`moves/earlier-holders.ts`). No end deletes the entry, because it may name a later task by then;
 * the Beat does.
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
 * The part that replaces whichever task holds `entry`. It reads like {@link enqueuePart}.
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
  const last = holder?.id === record?.id ? holder?.task : undefined;
  if (last && last.id === caller) checkOwnKey(given, last.id, last.state);
  const { earlier, settled, doubt } = await inheritance(store, entry, record, last, now);
  const cancel = last && (await cancelPart(store, last, given, now));
  if (last && (!cancel?.hasEnded || hasSteps(last.state))) earlier.push(last.id);
  const replace = given.replace as NonNullable<SpecRecord["replace"]>;
  const spec = last ? { ...given, replace: { ...replace, of: last.id } } : given;
  const own = enqueuePart(spec, formatOf(spec).encode(spec), modRevision);
  const soon = (earlier.length > 0 || doubt) && { checkAt: firstCheck(record, now) };
  const writes = [
    ...(record?.checkAt ? [del(claimDeadlineKey(record.checkAt, claim))] : []),
    // The holder may be about to read the doubt's marker; `staleMarkerDeletes` removes it later.
    ...settled.filter((id) => id !== doubt?.inDoubt).map((id) => del(replacedKey(claim, id))),
    ...own.writes.filter(({ key }) => parseClaimDeadlineKey(key) === undefined),
    ...(await deferredAtBirth(store, spec, earlier)),
    ...(cancel?.writes ?? []),
    ...(last && !cancel?.hasEnded ? [put(replacedKey(claim, last.id), encodeRecord({}))] : []),
    ...claimWrites(claim, { ...firstClaim(spec), ...soon, earlier, ...doubt }),
  ];
  return {
    ...own,
    guards: [...own.guards, ...(cancel?.guards ?? [])],
    writes: lastWrites(writes),
  };
}

/** A check that is this overdue has been made, and the Beat has parked its entry. */
const PARKED_AFTER_MS = 60_000;

/** When the Beat first checks the key. Calls in quick succession must not postpone that. */
function firstCheck(record: ClaimRecord | undefined, now: number): number {
  const { checkAt = Infinity } = record ?? {};
  // The Beat would read all entries since that time again; see `beat/parked-checks.ts`.
  const isParked = checkAt < now - PARKED_AFTER_MS;
  return Math.min(isParked ? Infinity : checkAt, earlyCheck(now));
}

/**
 * The earlier holders and the doubt (`moves/earlier-holders.ts`) that the new task takes over. A
 * doubt is passed on until it has failed a task, so that it is noticed, and then until
 * `endOfDoubt`.
 */
async function inheritance(
  store: Store,
  entry: Entry,
  record: ClaimRecord | undefined,
  last: StoredTask | undefined,
  now: number,
) {
  const ids = [...(record?.earlier ?? []), ...(record && !last ? [record.id] : [])];
  const found = await standingsOf(store, entry.key, ids, record);
  if (!record || !found.doubt) return found;
  const { task } = last ? { task: last } : await readRecords(store, record.id);
  const doubtUntil = endOfDoubt(found.doubt, task);
  if (doubtUntil === undefined) return last ? found : { ...found, doubt: undefined };
  return { ...found, doubt: now < doubtUntil ? { ...found.doubt, doubtUntil } : undefined };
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
