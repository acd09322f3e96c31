/**
 * Checks that a resuming reader's cursor does not point at events that the store has lost.
 *
 * A failover or restore loses only the newest writes. So if the last event that a reader has got
 * was stored in this history, all earlier ones were too. Its offset identifies the event, because
 * each attempt counts from a start of its own (`task/keys/stream-keys.ts`). An attempt stores its
 * events in order, so any later offset of the same attempt proves it as well.
 */
import type { Store } from "../store/store.ts";
import {
  hasOwnStart,
  isOfSameAttempt,
  LINKS,
  parseStreamEntryKey,
  revisionOfOffset,
  shiftedOffset,
  streamEntriesRange,
  streamsPrefix,
} from "../task/keys/stream-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { readStreams, type StoredStreams, streamFloor } from "../task/steps/stream-records.ts";

/** A stream of a task, with the records that were read of it. */
export interface KnownStream {
  readonly task: StoredTask;
  readonly name: string;
  readonly streams: StoredStreams | undefined;
}

/** Whether the stream, or a link of its task, has had an event at this offset. */
export async function wasStored(
  store: Store,
  { task, name, streams }: KnownStream,
  offset: string,
): Promise<boolean> {
  // compat(data): the offset is of an older worker, or of a reset that readers derive from the
  // task's end.
  if (!hasOwnStart(offset)) {
    return revisionOfOffset(offset) <= (task.state ? task.stateRevision : task.readRevision);
  }
  if (streams && isRecorded(streams, name, offset)) return true;
  const prefix = streamsPrefix(task.id, task.createRevision);
  const range = streamEntriesRange(prefix, name, shiftedOffset(offset, -1));
  const [next] = (await store.range(range, { limit: 1, keysOnly: true })).entries;
  if (next && isOfSameAttempt(parseStreamEntryKey(next.key).offset, offset)) return true;
  // The entry may have been deleted meanwhile. The records say so before that happens.
  return isRecorded(await readStreams(store, prefix), name, offset);
}

function isRecorded({ head, parts }: StoredStreams, name: string, offset: string): boolean {
  const proves = (other: string | undefined) =>
    other !== undefined && other >= offset && isOfSameAttempt(other, offset);
  // Below a floor, the reader's own checks decide whether it may go on.
  if (offset <= (streamFloor(head, name) ?? "") || proves(streamFloor(head, LINKS))) return true;
  return [...parts].some(([id, part]) => {
    const { last, reset, ends } = part;
    if ([last, reset, ...(ends ?? [])].some(proves)) return true;
    // compat(data): an older worker deletes the batches of an earlier attempt without recording
    // their ends.
    const isUnrecorded = reset !== undefined && !ends && [name, LINKS].includes(part.name);
    return isUnrecorded && id < offset && offset < reset;
  });
}
