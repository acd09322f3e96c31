/**
 * Within a priority, a worker takes its own tasks before those of others, unless they are much
 * younger. If all workers took the oldest task of a backlog, they would race for each.
 */
import {
  readyLevel,
  SEQUENCE_LENGTH,
  sequenceFloor,
  sequenceTime,
} from "../../../task/keys/ready-keys.ts";

const HEAD_START_MS = 2_000;

/** The position among this worker's tasks of another worker's task; see `readyOrder`. */
export function amongOwn(order: string): string {
  return shifted(order, HEAD_START_MS);
}

/** The position up to which the tasks of other workers go before this worker's task. */
export function aheadOfOwn(order: string): string {
  return shifted(order, -HEAD_START_MS);
}

function shifted(order: string, ms: number): string {
  const level = readyLevel(order);
  const sequence = order.slice(level.length).padEnd(SEQUENCE_LENGTH, "0");
  try {
    const at = sequenceTime(sequence.slice(0, SEQUENCE_LENGTH));
    return `${level}${sequenceFloor(Math.max(0, at + ms))}`;
  } catch {
    // The key holds no valid time.
    return order;
  }
}
