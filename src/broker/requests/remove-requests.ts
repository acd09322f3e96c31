/** Deletes waiting requests without carrying them out. That needs no codec. */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { REQUEST_PREFIX } from "../../store/inbox.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { parseRequestKey, requestedRange } from "../../task/keys/request-keys.ts";

/** Deletes a request or a refused deposit. Returns false if it was carried out first. */
export async function deleteRequest(store: Store, { key, modRevision }: Entry): Promise<boolean> {
  const keys = key.startsWith(REQUEST_PREFIX) ? [key, parseRequestKey(key).marker] : [key];
  const writes = keys.map((each) => del(each));
  const [result] = await store.commit([{ guards: [keyUnchanged(key, modRevision)], writes }]);
  return result?.applied === true;
}

/**
 * Deletes the requests that would create the task `id`, or the one that `request/{position}` names.
 * Returns whether there was any.
 */
export async function removeRequests(store: Store, id: string): Promise<boolean> {
  const requests = store.inbox?.requests;
  if (!requests?.isUsed) return false;
  if (!id.startsWith(REQUEST_PREFIX)) {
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
