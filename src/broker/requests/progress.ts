/**
 * Lets diagnosis distinguish a stuck request from one that waits in a backlog which advances.
 *
 * One elected process carries out the requests in the order of their keys. While it works on old
 * ones, it stores its position every few seconds ({@link progressNotes}), and diagnosis reads that
 * position ({@link movingFrom}).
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

/**
 * To be called for each request that has been carried out, with its key and the time of its call.
 */
export type NoteProgress = (key: string, calledAt: number) => Promise<void>;

/** Returns the callback that stores the position: the lowest key done since the last write. */
export function progressNotes(store: Store, clock: Clock): NoteProgress {
  let notedAt = Number.NEGATIVE_INFINITY;
  let lowestKey: string | undefined;
  return async (key, calledAt) => {
    const at = clock.now();
    // Nothing is written while the requests are recent, which is the normal case.
    if (at - calledAt < STUCK_MS / 2) return;
    const sinceMs = Math.abs(at - notedAt);
    // After a long pause, the remembered key is outdated, and is replaced in any case.
    if (lowestKey === undefined || key < lowestKey || sinceMs >= STUCK_MS) lowestKey = key;
    if (sinceMs < NOTE_EVERY_MS) return;
    const writes = [put(REQUEST_PROGRESS_KEY, encodeRecord({ at, from: lowestKey }))];
    [notedAt, lowestKey] = [at, undefined];
    // A failure is ignored, because the next write makes up for it.
    await store.commit([{ guards: [], writes }]).catch(() => {});
  };
}

/** The stored position if it is less than a minute old; otherwise the backlog is not moving. */
export async function movingFrom(store: Store, now: number): Promise<string | undefined> {
  const { at, from } = fieldsIn((await store.get(REQUEST_PROGRESS_KEY))?.value);
  return Math.abs(now - Number(at)) < STUCK_MS ? String(from) : undefined;
}
