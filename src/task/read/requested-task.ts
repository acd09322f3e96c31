/**
 * Tells `locate-task.ts` what has become of the requests for a task id: whether one still waits,
 * and whether one has joined an existing task with another id, as with `unique`.
 */
import { fieldsIn } from "../../base/values/json.ts";
import type { WaitingRequest } from "../../store/inbox.ts";
import { keyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import { isId } from "../keys/names.ts";
import { joinedKey, requestedRange } from "../keys/request-keys.ts";

/** How much of a request's JSON is searched for its field `op`, which comes right after its id. */
const HEAD_BYTES = 400;

/**
 * Finds a committed request that would create or restart the task, and is not carried out yet. The
 * result has a `key` that is deleted when the request is done. It has none while the request is
 * only in the inbox, the table into which the user's transaction wrote it.
 */
export async function waitingRequest(
  store: Store,
  id: string,
): Promise<{ readonly key?: string } | undefined> {
  const requests = store.inbox?.requests;
  if (!requests) return undefined;
  const marker = (await store.range(requestedRange(id))).entries.at(-1);
  if (marker) return { key: marker.key };
  const found = await requests.search({ ids: [id], names: [], texts: [] });
  // `isCut`: the search returned only some matches, so one of the others may start the task.
  return found.isCut || found.some(startsTask) ? {} : undefined;
}

/**
 * Whether a request is neither a signal nor a cancel. Only the first `op` in the JSON is the
 * request's own; a later one may be part of its input.
 */
function startsTask({ value }: WaitingRequest): boolean {
  const head = Buffer.from(value.subarray(0, HEAD_BYTES)).toString();
  return !["signal", "cancel"].includes(/"op": ?"([^"]+)"/.exec(head)?.[1] ?? "");
}

/**
 * The task that the request with the id `given` has joined, and the time of that enqueue. Returns
 * `undefined` if it has joined none, if a task with the id `given` exists, or if a newer task has
 * reused the joined id.
 */
export async function joinOf(
  store: Store,
  given: string,
): Promise<{ readonly id: string; readonly requestedAt: number | undefined } | undefined> {
  const entry = await store.get(joinedKey(given));
  const { id, requestedAt } = fieldsIn(entry?.value);
  if (!entry || !isId(id)) return undefined;
  const specKeyOf = async (task: string) =>
    (await store.range(keyRange(taskKey(task, "spec")), { limit: 1, keysOnly: true })).entries[0];
  const [own, joined] = await Promise.all([given, id].map(specKeyOf));
  // The record outlasts the joined task for a moment. It must not lead to a newer task that has
  // reused that id.
  if (own || (joined && joined.createRevision > entry.modRevision)) return undefined;
  return { id, requestedAt: typeof requestedAt === "number" ? requestedAt : undefined };
}

/** The id of the task that a request has joined; otherwise `id` itself. */
export async function joinedId(store: Store, id: string): Promise<string> {
  return (await joinOf(store, id))?.id ?? id;
}
