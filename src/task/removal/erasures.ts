/**
 * Erased tasks stay in the store's history for some minutes, where the task feed could replay them.
 * So an erasure leaves a marker in that history, and the feed skips the tasks with its tag.
 */
import { createHash } from "node:crypto";
import { put } from "../../store/part.ts";
import type { LeaseId, Revision, Store, WatchEvent } from "../../store/store.ts";
import { LeaseLostError, StoreFullError, StoreUnavailableError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { encodeRecord } from "../records/records.ts";

const LEASE_MS = 60_000;

/** `erased`: written and deleted at once, so that it lasts as long as the history. */
export const ERASED_KEY: string = PREFIX.erased;

/** Marks all tasks with the tag that have been removed so far as erased. */
export async function markErasure(store: Store, tag: string): Promise<void> {
  // A lease deletes the key even if this process dies.
  let lease: LeaseId | undefined;
  try {
    lease = (await store.grant(LEASE_MS)).id;
    await store.commit([{ guards: [], writes: [put(ERASED_KEY, markerOf(tag), lease)] }]);
  } catch (error) {
    if (error instanceof LeaseLostError) {
      const reason = "The store was too slow to record the erasure. Erase the tag again.";
      throw new StoreUnavailableError(reason, "unknown");
    }
    // An erasure is a way to free a full store.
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
