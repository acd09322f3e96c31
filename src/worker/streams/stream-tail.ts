/**
 * Bounds what a task keeps of its streams: the parts that were reset, and the output of earlier
 * rounds. A task begins a new round when it starts over, as with `again()`.
 */
import { shiftedOffset } from "../../task/keys/stream-keys.ts";
import { streamFloor } from "../../task/steps/stream-records.ts";
import type { LoggedPart, StreamLog } from "./stream-log.ts";

const TAIL_PARTS_MAX = 200;
const RESETS_MAX = 1_000;

/** Removes the oldest rounds and resets. The last earlier round with any output always stays. */
export function trimStreams(log: StreamLog, round: number, tailBytesMax: number): void {
  const newestFirst = [...log.parts].reverse();
  const earlier = newestFirst.filter(
    ({ record, state }) => record.round < round && state === "counts" && !record.child,
  );
  let bytes = 0;
  const excess = earlier.find((part, index) => {
    bytes += part.bytes;
    const isTooMuch = bytes > tailBytesMax || index >= TAIL_PARTS_MAX;
    return isTooMuch && part.record.round !== earlier[0]?.record.round;
  });
  const firstRound = Math.max(log.head.firstRound, (excess?.record.round ?? 0) + 1);
  const resets = newestFirst.filter(({ state, record }) => state === "reset" && record.reset);
  const old = newestFirst.filter(({ record }) => record.round < firstRound);
  const gone = new Set([...old, ...resets.slice(RESETS_MAX)]);
  if (gone.size === 0) return;
  log.head = { ...log.head, firstRound, floors: raisedFloors(log, gone) };
  for (const part of gone) log.remove(part);
}

/** A stream's floor is the offset below which entries may be gone. Every removal raises it. */
function raisedFloors({ head }: StreamLog, gone: Iterable<LoggedPart>): Record<string, string> {
  const raised = new Map<string, string>();
  for (const { id, record } of gone) {
    const floor = streamFloor(head, record.name);
    const least = raised.get(record.name) ?? (floor ? shiftedOffset(floor, 1) : "");
    const end = record.reset ?? record.last ?? id;
    raised.set(record.name, [least, end].sort()[1] as string);
  }
  return { ...head.floors, ...Object.fromEntries(raised) };
}
