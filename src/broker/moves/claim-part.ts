/**
 * Builds the writes that take a *claim*: the store's entry for a key of `unique`, `throttle` or
 * `debounce`, which names the task that holds the key.
 *
 * | option | time in the claim | deleted |
 * |---|---|---|
 * | `unique` | none | by the commit that ends or removes the task |
 * | `throttle` | `until`: the end of the period | by the Beat at that time |
 * | `debounce` | `until`: the Beat's next check | by the Beat, if the task no longer waits |
 * | `unique.replace` | `checkAt`: the Beat's next check | by the Beat, once its tasks have ended |
 *
 * No other commit writes a plain `unique` claim while its task is active, so the task's end deletes
 * it without a guard. The other claims outlive their tasks. The Beat finds them by an entry under
 * `deadline/` (`beat/deadlines.ts`), unless a later call has overwritten them.
 *
 * A claim with `replace` also lists the replaced tasks that have not stopped yet (`earlier`). While
 * there are any, a copy of it is kept. Say A runs with plain `unique`, and B replaces it. The claim
 * now names B, but A's end deletes it all the same. `claim-holder.ts` restores it from the copy.
 */
import {
  del,
  type Guard,
  keyAbsent,
  keyUnchanged,
  type Part,
  put,
  type Write,
} from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { claimOf } from "../../task/define/claim.ts";
import { claimCopyKey, claimDeadlineKey } from "../../task/keys/claim-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";

/** How long after its task is due the Beat checks a claim, and the interval of further checks. */
export const CLAIM_POLL_MS = 60_000;

/** What a task's claim adds to the part that creates the task. */
export interface ClaimAddition {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
  /** The claim's key, read if the part is refused. */
  readonly otherwise: readonly string[];
}

const CHECK_MS_MIN = 1_000;
const CHECK_MS_MAX = 86_400_000;
const NO_CLAIM: ClaimAddition = { guards: [], writes: [], otherwise: [] };
const NOTHING = new Uint8Array();

/**
 * Takes the claim of a new task, if no other task holds it. `obsoleteRevision` is the revision of
 * an obsolete entry, or 0 if there is no entry.
 */
export function claimAddition(spec: SpecRecord, obsoleteRevision: Revision): ClaimAddition {
  const key = claimOf(spec);
  if (key === undefined) return NO_CLAIM;
  const guards = [keyUnchanged(key, obsoleteRevision)];
  // The claim may be absent only because a replaced task has deleted it. Its copy then exists.
  if (spec.replace && obsoleteRevision === 0) guards.push(keyAbsent(claimCopyKey(key)));
  return { guards, writes: claimWrites(key, firstClaim(spec)), otherwise: [key] };
}

/** Writes a claim, its copy, and the entry by which the Beat finds it. */
export function claimWrites(key: string, record: ClaimRecord): Write[] {
  const value = encodeRecord(record);
  const writes = [put(key, value)];
  const deadline = record.until ?? record.checkAt;
  if (deadline !== undefined) writes.push(put(claimDeadlineKey(deadline, key), NOTHING));
  if (!isReplaceClaim(record)) return writes;
  const copyKey = claimCopyKey(key);
  return [...writes, record.earlier?.length ? put(copyKey, value) : del(copyKey)];
}

/**
 * Lets a part that overwrites `claim` also delete its entry under `deadline/`. That of a full list
 * would otherwise keep the user's key for the rest of the wait, even after an erasure.
 */
export function withoutDeadlineOf(claim: Entry, part: Part): Part {
  const until = readOr(claim, decodeClaim)?.until;
  const key = until === undefined ? undefined : claimDeadlineKey(until, claim.key);
  if (key === undefined || part.writes.some((write) => write.key === key)) return part;
  return { ...part, writes: [...part.writes, del(key)] };
}

/** Whether a claim was written for `unique.replace`. */
export function isReplaceClaim({ checkAt }: ClaimRecord): boolean {
  return checkAt !== undefined;
}

/** The claim of a new task. */
export function firstClaim(spec: SpecRecord): ClaimRecord {
  const { id, createdAt, dueAt, replace, throttle, debounce } = spec;
  if (replace) return { id, checkAt: checkTimeAfterDue(createdAt, dueAt) };
  if (debounce) return { id, until: (dueAt ?? createdAt) + CLAIM_POLL_MS };
  return throttle ? { id, until: throttle.until } : { id };
}

/**
 * When the Beat next checks a claim whose replaced tasks were told to stop at `since`: after a
 * tenth of the time that has passed since, but between a second and a minute from now.
 */
export function checkTimeWhileStopping(now: number, since: number = now): number {
  return now + Math.min(Math.max(Math.round((now - since) / 10), CHECK_MS_MIN), CLAIM_POLL_MS);
}

/**
 * When the Beat next checks the claim of a task with `replace`: a minute after the task is due. A
 * task may wait for months, so the claim is checked about once a day until then.
 */
export function checkTimeAfterDue(now: number, dueAt: number = now): number {
  return Math.min(Math.max(now, dueAt), now + CHECK_MS_MAX) + CLAIM_POLL_MS;
}
