/**
 * Finds out which task holds a claim, the store's entry for a key of `unique`, `throttle` or
 * `debounce` (`claim-part.ts`). The entry names a task, but can be obsolete:
 *
 * - a `unique` task holds its claim until it has ended;
 * - a `debounce` task holds it until it begins;
 * - a `throttle` task holds it until the period is over, whatever its state.
 *
 * With `unique.replace`, a new task cancels the holder and takes the claim. The entry then also
 * lists the replaced tasks that have not stopped yet (`earlier`).
 */

import { RecordMalformedError } from "../../base/errors.ts";
import { listAll } from "../../coordination/follower.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, type Guard, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { claimOf, THROTTLE_MS_MAX } from "../../task/define/claim.ts";
import { successorLimitOf } from "../../task/define/limit-options.ts";
import { requireNotCancelling } from "../../task/enqueue/cancelling.ts";
import { requireSameTags, type TaggedCall } from "../../task/enqueue/join-check.ts";
import { TaskNotUniqueError } from "../../task/failure.ts";
import { claimCopyKey, claimKey, parseClaimKey, replacedKey } from "../../task/keys/claim-keys.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { permitRange } from "../../task/keys/limit-keys.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type StoredTask,
} from "../../task/read/task-reader.ts";
import { currentState, hasBegun } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import { isNewerRecord } from "../../task/records/record-schema.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { claimWrites, isReplaceClaim } from "./claim-part.ts";

/** The task that holds a claim. */
export interface Holder {
  readonly id: string;
  /** Not read for a throttle, which does not depend on the task. Also missing if `unreadable`. */
  readonly task: StoredTask | undefined;
  /** Names what could not be read. The claim then counts as held. */
  readonly unreadable?: string;
}

/** The holder of a claim; `undefined` if its entry is damaged or obsolete, and so may be taken. */
export async function readClaimHolder(
  store: Store,
  entry: Entry,
  now: number,
): Promise<Holder | undefined> {
  const kind = parseClaimKey(entry.key)?.kind;
  const record = readOr(entry, decodeClaim);
  if (!record && isNewerRecord(entry.value)) {
    return { id: "unknown", task: undefined, unreadable: `the record ${entry.key}` };
  }
  if (kind === undefined || !record) return undefined;
  if (kind === "throttle") {
    return isWithinPeriod(record, now) ? { id: record.id, task: undefined } : undefined;
  }
  // A replaced task holds the key again if the one that replaced it ends first.
  for (const id of [record.id, ...(record.earlier ?? [])]) {
    const read = await readRecords(store, id);
    if (mustKeepEntries(read)) return { id, task: undefined, unreadable: `task ${id}` };
    const { task } = read;
    if (task && claimOf(task.spec) === entry.key && stillHolds(kind, task)) return { id, task };
  }
  return undefined;
}

function stillHolds(kind: "unique" | "debounce", { spec, state }: StoredTask): boolean {
  const current = currentState(spec, state);
  if (kind === "unique") return !isFinal(current.state);
  const waits = current.state === "scheduled" || current.state === "pending";
  return waits && !hasBegun(current);
}

/**
 * Reads the entry of a claim that is used with `replace`. If the end of a replaced task with plain
 * `unique` has deleted it, first restores it from its copy.
 */
export function readOrRestoreClaim(
  store: Store,
  key: string,
  now: number,
): Promise<Entry | undefined> {
  const tryOnce = async (): Promise<Entry | undefined | typeof AGAIN> => {
    const copyEntry = await store.get(claimCopyKey(key));
    const entry = await store.get(key);
    const copy = copyEntry && readOr(copyEntry, decodeClaim);
    if (!copyEntry || !copy) return entry;
    const earlier = new Set(copy.earlier);
    const markers: Write[] = [];
    if (entry) {
      const claim = readOr(entry, decodeClaim);
      if (!claim || isReplaceClaim(claim)) return entry;
      // A call with plain `unique` has taken the key since the deletion. That was rightful only if
      // no task in the copy is active. Otherwise its task becomes one more earlier holder, with the
      // marker that each of these has (`earlier-holders.ts`).
      if (!(await readClaimHolder(store, { ...copyEntry, key }, now))) return entry;
      earlier.add(claim.id);
      markers.push(put(replacedKey(key, claim.id), encodeRecord({})));
    }
    const guards = [
      keyUnchanged(key, entry?.modRevision ?? 0),
      keyUnchanged(copyEntry.key, copyEntry.modRevision),
    ];
    const writes = [...claimWrites(key, { ...copy, earlier: [...earlier] }), ...markers];
    await store.commit([{ guards, writes }]);
    return AGAIN;
  };
  const busy = `The claim ${key} kept changing. Try again later.`;
  return untilHeld(tryOnce, () => new StoreBusyError(busy));
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) if the holder could not be read. */
export function requireReadable({ unreadable }: Holder): void {
  if (!unreadable) return;
  throw new RecordMalformedError(
    `The task was not enqueued: its key is held by ${unreadable}, which is damaged or was ` +
      "written by a newer etask. Run: etask doctor",
  );
}

/**
 * Checks that `call` may *join* the holder, which is to return that task and create none.
 *
 * @throws TaskCancellingError, TagMismatchError or RecordMalformedError.
 */
export async function requireJoinable(
  store: Store,
  holder: Holder,
  call: TaggedCall,
): Promise<void> {
  requireReadable(holder);
  const { id, task } = holder;
  const when = task ? "it has ended and released its key" : "the period of its throttle is over";
  const held = task ?? (await readRecords(store, id)).task;
  if (held) await requireSameTags(store, call, held.spec);
  requireNotCancelling(held, `Enqueue again when ${when}.`);
}

/**
 * Whether a throttle's period still lasts. No command releases a throttle, so an end time that is
 * years away because of a wrong clock counts as expired.
 */
function isWithinPeriod({ until = 0 }: ClaimRecord, now: number): boolean {
  return until > now && until <= now + 2 * THROTTLE_MS_MAX;
}

/** Deletes a claim without a holder, if its entry is unchanged. */
export function dropClaimPart({ key, modRevision }: Entry): Part {
  return { guards: [keyUnchanged(key, modRevision)], writes: [del(key)] };
}

/**
 * Checks that no other task has the unique key of a task that is about to be retried or started.
 * Returns the guards for that commit, which hold while the claim is unchanged.
 *
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) naming the task that has it.
 */
export async function requireKeyFree(
  store: Store,
  spec: SpecRecord,
  now: number,
): Promise<Guard[]> {
  const { id, name, replace, unique = replace?.key } = spec;
  // `unique.again` is stored as a debounce, plus an implicit limit of one task for each key.
  const limitOfOne = unique === undefined ? successorLimitOf(spec) : undefined;
  const key = unique ?? limitOfOne?.key;
  if (key === undefined) return [];
  const claim = claimKey(limitOfOne ? "debounce" : "unique", name, key);
  const entry = await (replace ? readOrRestoreClaim(store, claim, now) : store.get(claim));
  const holder = entry && (await readClaimHolder(store, entry, now));
  // A debounced task gives up its claim when it starts, so a started one is found by its permit of
  // that limit. A task that is created after these reads changes the claim, which fails the guard.
  const permits = limitOfOne ? (await listAll(store, permitRange(limitOfOne))).entries : [];
  const ids = [holder?.id, ...permits.map((permit) => readOr(permit, decodePermit)?.id)];
  const otherId = ids.find((other) => other !== undefined && other !== id);
  if (otherId !== undefined) throw new TaskNotUniqueError(id, keyText(key), otherId);
  return [keyUnchanged(claim, entry?.modRevision ?? 0)];
}
