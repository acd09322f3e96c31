/**
 * Bounds how much old stream output a task keeps in the store.
 *
 * Two kinds of parts pile up in a task that runs for long: those that were reset, and those of
 * earlier rounds.
 */
import { shiftedOffset } from "../../task/keys/stream-keys.ts";
import { streamFloor } from "../../task/steps/stream-records.ts";
import type { LoggedPart, StreamLog } from "./stream-log.ts";

/** The most parts of earlier rounds that stay. */
const TAIL_PARTS_MAX = 200;
/** The most reset parts that stay. */
const RESETS_MAX = 1_000;

/**
 * Removes the oldest rounds as a whole, until the earlier rounds fit `tailBytesMax` and
 * {@link TAIL_PARTS_MAX}. The last earlier round with any output always stays. Also removes the
 * oldest reset parts beyond {@link RESETS_MAX}.
 */
export function trimStreams(log: StreamLog, round: number, tailBytesMax: number): void {
  const newestFirst = [...log.parts].reverse();
  // A record with `child` is only a link to the streams of a child task.
  const earlier = newestFirst.filter(
    ({ record, state }) => record.round < round && state === "valid" && !record.child,
  );
  let bytes = 0;
  // The newest part that exceeds a bound. Its round and all before it are removed.
  const excess = earlier.find((part, index) => {
    bytes += part.bytes;
    const isTooMuch = bytes > tailBytesMax || index >= TAIL_PARTS_MAX;
    return isTooMuch && part.record.round !== earlier[0]?.record.round;
  });
  const firstRound = Math.max(log.head.firstRound, (excess?.record.round ?? 0) + 1);
  const resets = newestFirst.filter(({ state, record }) => state === "reset" && record.reset);
  const ofRemovedRounds = newestFirst.filter(({ record }) => record.round < firstRound);
  const removed = new Set([...ofRemovedRounds, ...resets.slice(RESETS_MAX)]);
  if (removed.size === 0) return;
  log.head = { ...log.head, firstRound, floors: raisedFloors(log, removed) };
  for (const part of removed) log.remove(part);
}

/**
 * Returns the floors of all streams after these parts are removed. A stream's floor is the offset
 * below which entries may be gone. It rises to the end of the last removed part, and by at least 1,
 * because a reader notices a removal only by a floor above the one that it knows.
 */
function raisedFloors({ head }: StreamLog, removed: Iterable<LoggedPart>): Record<string, string> {
  const raised = new Map<string, string>();
  for (const { id, record } of removed) {
    const floor = streamFloor(head, record.name);
    const minimum = raised.get(record.name) ?? (floor ? shiftedOffset(floor, 1) : "");
    // The offset of the reset entry, or else of the last chunk, or else of the part itself.
    const end = record.reset ?? record.last ?? id;
    // The greater of the two offsets, which sort as text.
    raised.set(record.name, [minimum, end].sort()[1] as string);
  }
  return { ...head.floors, ...Object.fromEntries(raised) };
}
