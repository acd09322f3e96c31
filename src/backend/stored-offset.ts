/**
 * When a stream reader resumes from a cursor, this checks that the store still has the events that
 * the reader has already got. A failover or restore loses only the newest writes, so it is enough
 * to check the last one.
 *
 * An event is identified by its *offset*: a revision and a counter, of fixed width so that offsets
 * sort as text (`task/keys/stream-keys.ts`). Each attempt starts the counter at a pseudo-random
 * number, so an attempt after a restore does not repeat the offsets of a lost one. And an attempt
 * stores its events in order: if (revision 7, count 905) is stored, then (7, 903) was stored too.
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

/**
 * Whether an event was ever stored at this offset, in the stream `name` or in `LINKS`, the internal
 * list of the children whose streams are included. `streams` are the task's stream records, if they
 * were read already.
 */
export async function wasStored(
  store: Store,
  { task, name, streams }: { task: StoredTask; name: string; streams: StoredStreams | undefined },
  offset: string,
): Promise<boolean> {
  // compat(data): older workers count from 0, which identifies no attempt. So do the resets that a
  // reader supplies (`missing-resets.ts`). For these, only the revision can be compared.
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
 * Whether the task's stream records show that `offset` was reached. There is a record for each
 * *part* of a stream, which is the chunks that one piece of work has written.
 */
function isRecorded({ head, parts }: StoredStreams, name: string, offset: string): boolean {
  const isLaterInAttempt = (other: string | undefined) =>
    other !== undefined && other >= offset && isOfSameAttempt(other, offset);
  // Entries below a stream's floor may be deleted. There the reader itself checks if it may go on.
  const isBelowFloor = offset <= (streamFloor(head, name) ?? "");
  if (isBelowFloor || isLaterInAttempt(streamFloor(head, LINKS))) return true;
  // A part's id sorts like an offset, before its chunks.
  return [...parts].some(([partStart, part]) => {
    const { last: lastChunk, reset, ends: lastChunkOfEachAttempt } = part;
    if ([lastChunk, reset, ...(lastChunkOfEachAttempt ?? [])].some(isLaterInAttempt)) return true;
    // compat(data): an older worker deletes the chunks of a reset part without recording `ends`.
    // Then any offset between the part's start and its reset is accepted.
    const lacksEnds = reset !== undefined && !part.ends && [name, LINKS].includes(part.name);
    return lacksEnds && partStart < offset && offset < reset;
  });
}
