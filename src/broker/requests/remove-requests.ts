/**
 * Deletes waiting requests without carrying them out, when a user removes or erases their tasks. No
 * payload is read, so this works without the codec.
 *
 * After its commit, a request is moved from the inbox table to the key `request/{position}#{id}`.
 * One that would create a task also gets a marker, the index key `requested/{id}#{position}`.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { REQUEST_PREFIX } from "../../store/inbox.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { parseRequestKey, requestedRange } from "../../task/keys/request-keys.ts";

/**
 * Deletes a request with its marker, or the record of an enqueue that was refused because its id
 * was taken. Returns false if another process has dealt with the entry first.
 */
export async function deleteRequest(store: Store, { key, modRevision }: Entry): Promise<boolean> {
  const keys = key.startsWith(REQUEST_PREFIX) ? [key, parseRequestKey(key).marker] : [key];
  const writes = keys.map((each) => del(each));
  const [result] = await store.commit([{ guards: [keyUnchanged(key, modRevision)], writes }]);
  return result?.applied === true;
}

/**
 * Deletes the requests that would create the task `id`. If `id` has the form `request/{position}`,
 * also deletes the request at that position. Returns whether any was deleted.
 */
export async function removeRequests(store: Store, id: string): Promise<boolean> {
  const requests = store.inbox?.requests;
  // `isUsed` is false if the store has never had a request.
  if (!requests?.isUsed) return false;
  if (!id.startsWith(REQUEST_PREFIX)) {
    // Only stored requests can be deleted. So take them in if one for this id is still a row, or if
    // the search was cut short and may have missed one.
    const found = await requests.search({ ids: [id], names: [], texts: [] });
    if (found.isCut || found.some(({ stored }) => !stored)) await requests.takeIn();
  }
  const markers = requestedRange(id);
  const positions = (await store.range(markers)).entries.map(
    ({ key }) => REQUEST_PREFIX + key.slice(markers.start.length),
  );
  const deleted = await mapConcurrent(
    id.startsWith(REQUEST_PREFIX) ? [id, ...positions] : positions,
    async (position) => {
      const [request] = (await store.range(prefixRange(`${position}#`))).entries;
      return request !== undefined && deleteRequest(store, request);
    },
  );
  return deleted.includes(true);
}
