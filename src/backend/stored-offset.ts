/**
 * When a stream reader resumes from a cursor, this checks that the store still has the events that
 * the reader has already seen. An *offset* identifies an event within a task's streams.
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

/** A stream of a task. `streams` holds the task's stream records, if they were read already. */
export interface KnownStream {
  readonly task: StoredTask;
  readonly name: string;
  readonly streams: StoredStreams | undefined;
}

/**
 * Whether an event was ever stored at this offset, in the stream or in `LINKS`, the task's internal
 * stream that lists the children whose streams it shows. Looks at the known records first, then at
 * the stream's entries, and then at freshly read records.
 */
export async function wasStored(
  store: Store,
  { task, name, streams }: KnownStream,
  offset: string,
): Promise<boolean> {
  // compat(data): offsets of older workers do not identify their attempt, nor do those of resets
  // that readers derive from the task's end. For these, only the revision can be compared.
  if (!hasOwnStart(offset)) {
    return revisionOfOffset(offset) <= (task.state ? task.stateRevision : task.readRevision);
  }
  if (streams && isRecorded(streams, name, offset)) return true;
  const prefix = streamsPrefix(task.id, task.createRevision);
  const range = streamEntriesRange(prefix, name, shiftedOffset(offset, -1));
  const [next] = (await store.range(range, { limit: 1, keysOnly: true })).entries;
  if (next && isOfSameAttempt(parseStreamEntryKey(next.key).offset, offset)) return true;
  // The entry may have been deleted meanwhile, but the records are updated before any deletion.
  return isRecorded(await readStreams(store, prefix), name, offset);
}

/**
 * Whether the task's stream records show that `offset` was reached. Each *part* (the chunks of one
 * piece of work) has a record with the offsets of its last chunk (`last`), of the reset that
 * cancelled it (`reset`), and of its last chunk in each attempt (`ends`).
 */
function isRecorded({ head, parts }: StoredStreams, name: string, offset: string): boolean {
  const proves = (other: string | undefined) =>
    other !== undefined && other >= offset && isOfSameAttempt(other, offset);
  // Entries below the floor may be deleted. There the reader itself checks whether it may go on.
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
