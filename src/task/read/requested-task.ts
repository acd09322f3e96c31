/** What has become of the requests for an id. Readers use `locate-task.ts`. */
import { shared } from "../../base/async/shared.ts";
import { fieldsIn } from "../../base/values/json.ts";
import type { StoreRequests } from "../../store/inbox.ts";
import type { Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import { isId } from "../keys/names.ts";
import { joinedKey, requestedRange } from "../keys/request-keys.ts";

/** A search reads all that waits, so the callers of one store share one at a time. */
const SEARCHES = new WeakMap<StoreRequests, (id: string) => Promise<boolean>>();
/** A request begins with its operation and its id. */
const HEAD_BYTES = 400;

/** A committed request that would create or restart the task. Its `key` goes when it is done. */
export async function waitingRequest(
  store: Store,
  id: string,
): Promise<{ readonly key?: string } | undefined> {
  const requests = store.inbox?.requests;
  if (!requests) return undefined;
  const marker = (await store.range(requestedRange(id))).entries.at(-1);
  if (marker) return { key: marker.key };
  const search = SEARCHES.get(requests) ?? sharedSearch(requests);
  SEARCHES.set(requests, search);
  return (await search(id)) ? {} : undefined;
}

function sharedSearch(requests: StoreRequests): (id: string) => Promise<boolean> {
  const asked = new Set<string>();
  const search = shared(() => {
    const ids = [...asked];
    asked.clear();
    return requestedAmong(requests, ids);
  });
  return async (id) => {
    asked.add(id);
    return (await search()).has(id);
  };
}

async function requestedAmong(requests: StoreRequests, ids: string[]): Promise<Set<string>> {
  const found = await requests.search({ ids, names: [], texts: [] });
  if (!found && ids.length <= 1) return new Set(ids);
  if (!found) {
    const first = await requestedAmong(requests, ids.splice(0, ids.length >> 1));
    return new Set([...first, ...(await requestedAmong(requests, ids))]);
  }
  const heads = found.map(({ value }) => Buffer.from(value.subarray(0, HEAD_BYTES)).toString());
  const starting = heads.filter((head) => !["signal", "cancel"].includes(first("op", head) ?? ""));
  return new Set(starting.flatMap((head) => first("id", head) ?? []));
}

/** The first field of this name is the request's own; a later one may be part of its input. */
function first(field: "op" | "id", head: string): string | undefined {
  return new RegExp(`"${field}": ?"([^"]+)"`).exec(head)?.[1];
}

/** The task that a request has joined, and `requestedAt` as in a spec. */
export async function joinOf(
  store: Store,
  given: string,
): Promise<{ readonly id: string; readonly requestedAt: number | undefined } | undefined> {
  const entry = await store.get(joinedKey(given));
  const { id, requestedAt } = fieldsIn(entry?.value);
  if (!entry || !isId(id)) return undefined;
  const [own, joined] = await Promise.all([given, id].map((it) => store.get(taskKey(it, "spec"))));
  // The record outlasts its task for a moment, and must not lead to the next one with that id.
  if (own || (joined && joined.createRevision > entry.modRevision)) return undefined;
  return { id, requestedAt: typeof requestedAt === "number" ? requestedAt : undefined };
}

/** The id of the task that a request has joined; otherwise `id` itself. */
export async function joinedId(store: Store, id: string): Promise<string> {
  return (await joinOf(store, id))?.id ?? id;
}
