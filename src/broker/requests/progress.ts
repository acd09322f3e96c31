/**
 * Lets diagnosis distinguish a stuck request from one in a backlog that advances. While the leader
 * carries out old requests, it stores its position every few seconds.
 */
import type { Clock } from "../../base/time/clock.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { REQUEST_PROGRESS_KEY } from "../../task/keys/request-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** A request without progress for this long is a finding. */
export const STUCK_MS = 60_000;
const NOTE_EVERY_MS = 10_000;

/** Is told the key of each request that has been carried out, and the time of its call. */
export type NoteProgress = (key: string, calledAt: number) => Promise<void>;

/** Returns the callback that stores the position: the lowest key done since the last write. */
export function progressNotes(store: Store, clock: Clock): NoteProgress {
  let notedAt = Number.NEGATIVE_INFINITY;
  let first: string | undefined;
  return async (key, calledAt) => {
    const at = clock.now();
    if (at - calledAt < STUCK_MS / 2) return;
    const sinceMs = Math.abs(at - notedAt);
    if (first === undefined || key < first || sinceMs >= STUCK_MS) first = key;
    if (sinceMs < NOTE_EVERY_MS) return;
    const writes = [put(REQUEST_PROGRESS_KEY, encodeRecord({ at, from: first }))];
    [notedAt, first] = [at, undefined];
    // The next note repairs a lost one.
    await store.commit([{ guards: [], writes }]).catch(() => {});
  };
}

/** The key from which the backlog has moved in the last minute, if it has. */
export async function movingFrom(store: Store, now: number): Promise<string | undefined> {
  const { at, from } = fieldsIn((await store.get(REQUEST_PROGRESS_KEY))?.value);
  return Math.abs(now - Number(at)) < STUCK_MS ? String(from) : undefined;
}
