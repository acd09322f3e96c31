/**
 * Carries out the request for an event's cancel or signal (`event-request.ts`), in *turns* of a few
 * pages. Between two turns the request stays, and those that do not depend on it go ahead.
 *
 * A turn ends by storing its cursor. It uses the request's index key for that, which is otherwise
 * absent, and is deleted with the request. Repeating a page changes nothing, so a process may die
 * at any point, and two may work at once.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { IdSource } from "../../base/time/ids.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import type { TagCall } from "../../task/define/checked-send.ts";
import { idempotencyRecordKey } from "../../task/keys/claim-keys.ts";
import { parseRequestKey } from "../../task/keys/request-keys.ts";
import { type TagCursor, taggedTasks } from "../../task/query/tagged-tasks.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { reachTasks } from "../events/reach.ts";
import { recordRequestedSend } from "../events/send-record.ts";
import { type EventOfRequest, enqueuedBefore } from "./event-request.ts";
import { deleteRequest } from "./remove-requests.ts";
import type { RequestRecord } from "./request-record.ts";

interface TurnDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly nextSequence: IdSource;
}

/** Works until the monotonic time `endsAt`, and then to the end of a page. True if it is done. */
export async function takeTurn(
  deps: TurnDeps,
  entry: Entry,
  request: RequestRecord,
  endsAt: number,
): Promise<boolean> {
  const { store, clock, nextSequence } = deps;
  if (clock.monotonic() >= endsAt) return false;
  const event = request.event as EventOfRequest;
  const call = callOf(request, event);
  const { marker, number } = parseRequestKey(entry.key);
  const [progress, first] = await Promise.all([store.get(marker), firstSend(deps, event, number)]);
  if (first) {
    const { asOf, isEarlier, sendId } = first;
    const search = { store, clock, name: call.name, tag: call.tag, asOf, isEarlier };
    const reach = { store, clock, nextSequence, event: event.name, call, sendId };
    const from = fieldsIn(progress?.value).cursor as TagCursor | undefined;
    for await (const { tasks, cursor } of taggedTasks(search, from)) {
      // If another process has finished it, the page may show what later calls have done.
      if (!(await store.range(keyRange(entry.key), { keysOnly: true })).entries[0]) return true;
      await reachTasks(reach, tasks, () => {});
      if (clock.monotonic() < endsAt) continue;
      const guards = [
        keyUnchanged(entry.key, entry.modRevision),
        keyUnchanged(marker, progress?.modRevision ?? 0),
      ];
      await store.commit([{ guards, writes: [put(marker, encodeRecord({ cursor }))] }]);
      return false;
    }
  }
  await deleteRequest(store, entry);
  return true;
}

function callOf(request: RequestRecord, event: EventOfRequest): TagCall {
  const { signal, value } = request;
  const target = { name: String(request.name), tag: event.tag };
  if (signal === undefined) return { op: "cancel", ...target };
  if (!isEnvelope(value)) return { op: "signal", ...target, signal, value, key: String(event.key) };
  throw new DecodeFailedError(`This process cannot decode the signal of event ${event.name}.`);
}

/** The first send with the id decides which tasks are reached. `undefined` if nothing is left. */
async function firstSend({ store, clock }: TurnDeps, event: EventOfRequest, number: number) {
  const { once, sendId, asOf, starts } = event;
  const other = once && (await recordRequestedSend(store, once, sendId, clock.now()));
  if (!other) return { asOf, sendId, isEarlier: enqueuedBefore(event, number) };
  if (other.report) return undefined;
  // A send without `tx` has begun. Only the tasks of its starts may be newer than its moment.
  const startedBy = async (start: string, store: Store) =>
    fieldsIn((await store.get(idempotencyRecordKey(start)))?.value).id;
  const started = new Set(await readBounded(store, starts, startedBy));
  const isEarlier = ({ id }: SpecRecord) => started.has(id);
  return { asOf: other.asOf, sendId: String(other.asOf), isEarlier };
}
