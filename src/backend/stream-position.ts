/**
 * Orders the events of a workflow's stream together with those of its children (`stream-merge.ts`).
 *
 * A *position* is a string that sorts in the same way for every reader. It consists of the revision
 * that stored the event, a digest that identifies the task's place in the tree, and the event's
 * offset in that task's stream.
 *
 * A workflow includes a child's stream by storing a *link* to it. The child may have written before
 * that. Such an event gets the link's position as a prefix, and so sorts right after the link:
 *
 *     revision  event                   position
 *     10        the child writes "a"    (12, parent, link)(10, child, "a")
 *     12        the parent stores link  (12, parent, link)
 *     15        the child writes "b"    (15, child, "b")
 *
 * The empty string sorts before every position.
 */
import { digestOf } from "../base/values/digest.ts";

/** Sorts after every position. Appended to a position, it sorts after all with that prefix. */
export const LAST_POSITION = "~";

/** One segment of a position: revision (11 characters), digest (10) and offset (19). */
const POSITION_SEGMENT = /.{11}(.{10})(.{19})/gy;

/** The digest of a task's place in the tree. `path` has the ids of the links that lead to it. */
export function pathDigest(path: string): string {
  return digestOf(path).slice(0, 10);
}

/** Splits a position into the stored events that it refers to: each one's log and offset. */
export function eventsAt(position: string): { digest: string; offset: string }[] {
  const matches = [...position.matchAll(POSITION_SEGMENT)];
  return matches.map(([, digest = "", offset = ""]) => ({ digest, offset }));
}
