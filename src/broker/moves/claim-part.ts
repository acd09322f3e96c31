/**
 * Builds the writes that take a claim. A "claim" is the store's entry for a key of `unique`,
 * `throttle` or `debounce`, and names the task that holds the key. Callers add these writes to a
 * "part", the conditional transaction that creates or changes the task.
 *
 * A `unique` task holds its entry under `unique/` for as long as it waits or runs. The commit that
 * creates or retries the task puts the entry, if no other task holds it, and the commit that ends
 * or removes the task deletes it. No other commit writes it in between, so the end of a task needs
 * no guard for it. There is no time limit that could pass while the task still runs, and no entry
 * outlives its task, whatever happens to its workers.
 *
 * The entries of `throttle` and `debounce` are not deleted with the task: a throttle outlives it,
 * and a debounce is not worth checking each time a task starts. They contain a time (`until`), for
 * which an entry under `deadline/` is written too. A later call overwrites an obsolete claim, or
 * the Beat removes it at that time (`beat/deadlines.ts`).
 *
 * The same holds for `unique` with `replace`, whose time is `checkAt`. Such a claim also lists the
 * replaced tasks that have not stopped yet (`earlier`). While there are any, a copy of the claim is
 * kept, because the end of a replaced task with plain `unique` deletes the claim itself.
 */
import { del, type Guard, keyAbsent, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { claimOf } from "../../task/define/claim.ts";
import { claimCopyKey, claimDeadlineKey } from "../../task/keys/claim-keys.ts";
import { type ClaimRecord, encodeRecord, type SpecRecord } from "../../task/records/records.ts";

/**
 * How long after its task is due Beat checks a debounce, and the interval of further checks while
 * the task still waits.
 */
export const DEBOUNCE_POLL_MS = 60_000;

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
 * Takes the claim of a new task, if no other task holds it. `seen` is the revision of an obsolete
 * entry, or 0 if there is no entry.
 */
export function claimAddition(spec: SpecRecord, seen: Revision): ClaimAddition {
  const key = claimOf(spec);
  if (key === undefined) return NO_CLAIM;
  const guards = [keyUnchanged(key, seen)];
  // The claim may be absent only because a replaced task has deleted it; its copy then still
  // exists.
  if (spec.replace && seen === 0) guards.push(keyAbsent(claimCopyKey(key)));
  return { guards, writes: claimWrites(key, firstClaim(spec)), otherwise: [key] };
}

/** Writes a claim, and the entry by which Beat finds it when it expires. */
export function claimWrites(key: string, record: ClaimRecord): Write[] {
  const { checkAt, until = checkAt } = record;
  const value = encodeRecord(record);
  const writes: Write[] = [put(key, value)];
  if (until !== undefined) writes.push(put(claimDeadlineKey(until, key), NOTHING));
  if (checkAt === undefined) return writes;
  const copy = claimCopyKey(key);
  return [...writes, record.earlier?.length ? put(copy, value) : del(copy)];
}

/** The claim of a new task. */
export function firstClaim(spec: SpecRecord): ClaimRecord {
  const { id, createdAt, dueAt, replace, throttle, debounce } = spec;
  if (replace) return { id, checkAt: nextCheck(createdAt, dueAt) };
  if (debounce) return { id, until: (dueAt ?? createdAt) + DEBOUNCE_POLL_MS };
  return throttle ? { id, until: throttle.until } : { id };
}

/**
 * When the Beat next checks a claim whose replaced tasks were told to stop at `since`: after a
 * tenth of the time that has passed since, but between a second and a minute from now.
 */
export function earlyCheck(now: number, since: number = now): number {
  return now + Math.min(Math.max(Math.round((now - since) / 10), CHECK_MS_MIN), DEBOUNCE_POLL_MS);
}

/**
 * When the Beat next checks the claim of a task with `replace`: a minute after the task is due. A
 * task may wait for months, so the claim is checked about once a day until then.
 */
export function nextCheck(now: number, dueAt: number = now): number {
  return Math.min(Math.max(now, dueAt), now + CHECK_MS_MAX) + DEBOUNCE_POLL_MS;
}
