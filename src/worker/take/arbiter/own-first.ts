/**
 * Gives a worker's own tasks a head start over those that other workers own. If all workers took
 * the oldest task of a backlog, they would race for each one. So within a priority, a worker takes
 * another worker's task first only if that is more than 2 s older than its own.
 *
 * The functions shift a task's *order*: text that consists of its priority (the *level*) and its
 * *sequence*, a ULID that begins with the time of enqueueing. A smaller order goes first.
 */
import {
  priorityTextIn,
  SEQUENCE_LENGTH,
  sequenceFloor,
  sequenceTime,
} from "../../../task/keys/ready-keys.ts";

const HEAD_START_MS = 2_000;

/** The order by which another worker's task competes with this worker's own: 2 s later. */
export function youngerByHeadStart(order: string): string {
  return shifted(order, HEAD_START_MS);
}

/** The order before which other workers' tasks beat this worker's own task: 2 s earlier. */
export function olderByHeadStart(order: string): string {
  return shifted(order, -HEAD_START_MS);
}

function shifted(order: string, ms: number): string {
  const level = priorityTextIn(order);
  const sequence = order.slice(level.length).padEnd(SEQUENCE_LENGTH, "0");
  try {
    const at = sequenceTime(sequence.slice(0, SEQUENCE_LENGTH));
    return `${level}${sequenceFloor(Math.max(0, at + ms))}`;
  } catch {
    // The key holds no valid time.
    return order;
  }
}
