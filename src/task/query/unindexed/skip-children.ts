/**
 * Lets a list of top-level tasks skip the children of a large workflow. Their ids begin with the
 * workflow's id, so their keys are adjacent.
 */
import { type KeyRange, overlap } from "../../../store/range.ts";
import { taskKey, tasksRange } from "../../keys/keyspace.ts";
import type { TasksRead } from "../../read/read-tasks.ts";
import { readOr } from "../../read/task-reader.ts";
import { decodeSpec } from "../../records/decode.ts";
import { tasksAbove } from "../../steps/above.ts";
import type { Listing } from "../listing.ts";

/** A workflow with fewer children is read like any other tasks. */
const CHILDREN_MIN = 50;

/**
 * If a read ends with many ids below one workflow: the rest of its range after those ids.
 * This also skips a top-level task to which a user has given such an id.
 */
export async function restAfterChildren(
  { store, skipsChildren }: Listing,
  { groups, rest }: TasksRead,
): Promise<KeyRange | undefined> {
  const [first, last] = [groups.at(-CHILDREN_MIN)?.id, groups.at(-1)?.id];
  if (!skipsChildren || !rest || !first?.includes("/") || !last?.includes("/")) return undefined;
  const entry = await store.get(taskKey(last, "spec"));
  const spec = entry && readOr(entry, decodeSpec);
  const [workflow] = spec ? tasksAbove(spec) : [];
  const isBelow = (id: string) => workflow !== undefined && id.startsWith(`${workflow}/`);
  if (!isBelow(first) || !isBelow(last)) return undefined;
  return overlap(rest, { start: tasksRange(`${workflow}/`).end, end: rest.end });
}
