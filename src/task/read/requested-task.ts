/** Reads what has become of the enqueues in transactions for an id; see `locate-task.ts`. */
import { fieldsIn } from "../../base/values/json.ts";
import type { WaitingRequest } from "../../store/inbox.ts";
import { keyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import { isId } from "../keys/names.ts";
import { joinedKey, requestedRange } from "../keys/request-keys.ts";

/** Enough to find a request's operation, which comes right after its id. */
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
  const found = await requests.search({ ids: [id], names: [], texts: [] });
  return found.isCut || found.some(startsTask) ? {} : undefined;
}

/** The first `op` is the request's own; a later one may be part of its input. */
function startsTask({ value }: WaitingRequest): boolean {
  const head = Buffer.from(value.subarray(0, HEAD_BYTES)).toString();
  return !["signal", "cancel"].includes(/"op": ?"([^"]+)"/.exec(head)?.[1] ?? "");
}

/** The task that a request has joined, and `requestedAt` as in a spec. */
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
  // The record outlasts its task for a moment, and must not lead to the next one with that id.
  if (own || (joined && joined.createRevision > entry.modRevision)) return undefined;
  return { id, requestedAt: typeof requestedAt === "number" ? requestedAt : undefined };
}

/** The id of the task that a request has joined; otherwise `id` itself. */
export async function joinedId(store: Store, id: string): Promise<string> {
  return (await joinOf(store, id))?.id ?? id;
}
