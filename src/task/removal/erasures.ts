/**
 * An *erasure* removes all tasks with a tag, such as those of one customer. Removed tasks stay in
 * the store's history for some minutes, from which the task feed could still replay them. So an
 * erasure also leaves a marker in that history, and the feed skips the earlier tasks with its tag.
 */
import { createHash } from "node:crypto";
import { put } from "../../store/part.ts";
import type { LeaseId, Revision, Store, WatchEvent } from "../../store/store.ts";
import { LeaseLostError, StoreFullError, StoreUnavailableError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { encodeRecord } from "../records/records.ts";

const LEASE_MS = 60_000;

/** The key of the marker. It is deleted right after it is written, so only the history has it. */
export const ERASED_KEY: string = PREFIX.erased;

/** Marks all tasks with the tag that have been removed so far as erased. */
export async function markErasure(store: Store, tag: string): Promise<void> {
  // The key is written on a lease, so that it is deleted even if this process dies.
  let lease: LeaseId | undefined;
  try {
    lease = (await store.grant(LEASE_MS)).id;
    await store.commit([{ guards: [], writes: [put(ERASED_KEY, markerOf(tag), lease)] }]);
  } catch (error) {
    if (error instanceof LeaseLostError) {
      const reason = "The store was too slow to record the erasure. Erase the tag again.";
      throw new StoreUnavailableError(reason, "unknown");
    }
    // A full store refuses the marker. The erasure must still succeed, because it frees space.
    if (!(error instanceof StoreFullError)) throw error;
  } finally {
    if (lease !== undefined) await store.revoke(lease).catch(() => {});
  }
}

/** Whether the changes of {@link ERASED_KEY} show that a tag was erased after a revision. */
export function wasErased(
  changes: readonly WatchEvent[],
  tags: readonly string[],
  after: Revision,
): boolean {
  const markers = tags.map(markerOf);
  return changes.some(
    (change) =>
      change.type === "put" &&
      change.modRevision > after &&
      markers.some((marker) => Buffer.compare(marker, change.entry.value) === 0),
  );
}

/** Only a digest is stored, because a tag may name a person. */
function markerOf(tag: string): Uint8Array {
  return encodeRecord({ digest: createHash("sha256").update(tag).digest("hex") });
}
