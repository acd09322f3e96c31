/**
 * Finds out which task holds a claim. A "claim" is the store's entry for a key of `unique`,
 * `throttle` or `debounce`; it names the task that took the key. An entry can be obsolete, so
 * enqueues and manual retries ask here whether that task still holds it:
 *
 * - a `unique` task holds its claim until it has ended;
 * - a `debounce` task holds it until it begins;
 * - a `throttle` task holds it until the period is over, whatever its state.
 *
 * With `unique.replace`, a new task cancels the holder and takes the claim. The entry then also
 * lists the replaced tasks that have not stopped yet (`earlier`, the "earlier holders"). A call
 * "joins" the holder if it returns that task and creates none.
 */

import { RecordMalformedError } from "../../base/errors.ts";
import { listAll } from "../../coordination/follower.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, type Guard, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { claimOf, THROTTLE_MS_MAX } from "../../task/define/claim.ts";
import { limitOnceMore } from "../../task/define/limit-options.ts";
import { requireNotCancelling } from "../../task/enqueue/cancelling.ts";
import { requireSameTags, type TaggedCall } from "../../task/enqueue/same-name.ts";
import { TaskNotUniqueError } from "../../task/failure.ts";
import {
  type ClaimKind,
  claimCopyKey,
  claimKey,
  parseClaimKey,
  replacedKey,
} from "../../task/keys/claim-keys.ts";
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
import { decodePermit } from "../../task/records/decode-limit.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { isNewerRecord } from "../../task/records/record-members.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { claimWrites } from "./claim-part.ts";

/** The task that holds a claim. A throttle does not depend on its state, and has no `task`. */
export interface Holder {
  readonly id: string;
  readonly task: StoredTask | undefined;
  /** Names what could not be read. The claim then counts as held, and `task` is `undefined`. */
  readonly unreadable?: string;
}

/**
 * The holder of a claim. `undefined` if its entry is damaged or obsolete; another task may then
 * take the claim if the entry is still unchanged.
 */
export async function holderOf(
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
  const { id } = record;
  if (kind === "throttle") return isWithinPeriod(record, now) ? { id, task: undefined } : undefined;
  // A replaced task holds the key again if the one that replaced it ends first.
  for (const each of [id, ...(record.earlier ?? [])]) {
    const holder = await holderWithId(store, entry, kind, each);
    if (holder) return holder;
  }
  return undefined;
}

/** The task `id` as the holder, if it still holds the claim or cannot be read. */
async function holderWithId(
  store: Store,
  entry: Entry,
  kind: Exclude<ClaimKind, "throttle">,
  id: string,
): Promise<Holder | undefined> {
  const read = await readRecords(store, id);
  const { task } = read;
  if (mustKeepEntries(read)) return { id, task: undefined, unreadable: `task ${id}` };
  if (!task || claimOf(task.spec) !== entry.key) return undefined;
  return holds(kind, task) ? { id, task } : undefined;
}

/**
 * Reads the entry of a claim that is used with `replace`, and first repairs it if necessary.
 *
 * The end of a task with plain `unique` deletes the entry unconditionally, even if that task was
 * replaced while it ran, and the entry belongs to its successor. So a copy is kept while the entry
 * lists earlier holders, and the entry is restored from that. If a call with plain `unique` has
 * taken the key meanwhile, its task becomes one more earlier holder.
 */
export function restoredClaim(
  store: Store,
  claim: string,
  now: number,
): Promise<Entry | undefined> {
  const restore = async (): Promise<Entry | undefined | typeof AGAIN> => {
    const copy = await store.get(claimCopyKey(claim));
    const entry = await store.get(claim);
    const copied = copy && readOr(copy, decodeClaim);
    if (!copy || !copied) return entry;
    const plain = entry && readOr(entry, decodeClaim);
    // Only entries written for `replace` have `checkAt`, so such an entry was never lost.
    if (entry && (!plain || plain.checkAt !== undefined)) return entry;
    // No task in the copy is active any more, so the plain task has the key rightfully.
    if (entry && !(await holderOf(store, { ...copy, key: claim }, now))) return entry;
    const earlier = [...new Set([...(copied.earlier ?? []), ...(plain ? [plain.id] : [])])];
    // Each earlier holder has a marker key under `replaced/`, which tracks how it ends.
    const marker = plain ? [put(replacedKey(claim, plain.id), encodeRecord({}))] : [];
    const guards = [
      keyUnchanged(claim, entry?.modRevision ?? 0),
      keyUnchanged(copy.key, copy.modRevision),
    ];
    const writes = [...claimWrites(claim, { ...copied, earlier }), ...marker];
    await store.commit([{ guards, writes }]);
    return AGAIN;
  };
  const busy = `The claim ${claim} kept changing. Try again later.`;
  return untilHeld(restore, () => new StoreBusyError(busy));
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) if the holder could not be read. */
export function requireReadable({ unreadable }: Holder): void {
  if (!unreadable) return;
  throw new RecordMalformedError(
    `The task was not enqueued: its key is held by ${unreadable}, which is damaged or was ` +
      "written by a newer etask. Run: etask doctor",
  );
}

/** @throws TaskCancellingError, TagMismatchError or RecordMalformedError if `call` cannot join. */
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

/** Whether the task named by a claim still holds it. */
function holds(kind: Exclude<ClaimKind, "throttle">, { spec, state }: StoredTask): boolean {
  const current = currentState(spec, state);
  switch (kind) {
    case "unique":
      return !isFinal(current.state);
    case "debounce": {
      const waits = current.state === "scheduled" || current.state === "pending";
      return waits && !hasBegun(current);
    }
  }
}

/**
 * Checks that no other task has the unique key of a task that is about to be retried or started.
 * Returns the conditions (`Guard`) for that commit, which hold while the claim is unchanged.
 *
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) naming the task that has it.
 */
export async function requireFree(store: Store, spec: SpecRecord, now: number): Promise<Guard[]> {
  const { id, name, replace, unique = replace?.key } = spec;
  // `debounce` with `again` is exclusive too: such a task has a limit of one for its key.
  const oneAtATime = unique === undefined ? limitOnceMore(spec) : undefined;
  const key = unique ?? oneAtATime?.key;
  if (key === undefined) return [];
  const claim = claimKey(oneAtATime ? "debounce" : "unique", name, key);
  const entry = await (replace ? restoredClaim(store, claim, now) : store.get(claim));
  const waiting = entry && (await holderOf(store, entry, now));
  // A debounced task gives up its claim when it starts, so a started one is found by its permit of
  // that limit. A task that is created after these reads changes the claim, which fails the guard.
  const holders = [waiting?.id, ...(oneAtATime ? await holdersOf(store, oneAtATime) : [])];
  const holder = holders.find((other) => other !== undefined && other !== id);
  if (holder !== undefined) throw new TaskNotUniqueError(id, keyText(key), holder);
  return [keyUnchanged(claim, entry?.modRevision ?? 0)];
}

/** The tasks that have permits of a limit. */
async function holdersOf(store: Store, limit: LimitRecord): Promise<(string | undefined)[]> {
  const { entries } = await listAll(store, permitRange(limit));
  return entries.map((entry) => readOr(entry, decodePermit)?.id);
}
