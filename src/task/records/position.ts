import { type ReadyPosition, SEQUENCE_LENGTH } from "../keys/ready-keys.ts";
import type { SpecRecord } from "./records.ts";
import type { StateRecord } from "./state-record.ts";

/** The fields of a task that determine its position in the queue. */
export type PositionFields = Pick<SpecRecord, "id" | "queue" | "priority"> &
  Partial<Pick<SpecRecord, "sequence" | "when">>;

/** The ULID that orders tasks of equal priority. A generated id ends in it. */
export function sequenceOf(spec: PositionFields): string {
  return spec.sequence ?? spec.id.slice(-SEQUENCE_LENGTH);
}

/** The position of a waiting task: that in its spec, unless its state has another. */
export function positionOf(spec: PositionFields, state: StateRecord | undefined): ReadyPosition {
  const position = {
    queue: state?.queue ?? spec.queue,
    priority: state?.priority ?? spec.priority,
    sequence: state?.sequence ?? sequenceOf(spec),
  };
  return spec.when === "idle" ? { ...position, idle: true } : position;
}

/** Whether the caller has chosen the task's id. A generated id ends with its sequence. */
export function hasGivenId({ sequence }: SpecRecord): boolean {
  return sequence !== undefined;
}

/** Whether the caller of an enqueue chose the task's id, and not etask. */
export function hasCallersId(spec: SpecRecord): boolean {
  const { requestedAt, parent, schedule, hookOf } = spec;
  // A request passes on a generated id like a given one, but with `requestedAt: 0`.
  return hasGivenId(spec) && requestedAt !== 0 && !parent && !schedule && !hookOf;
}
