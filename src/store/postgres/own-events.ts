/**
 * Derives watch events from a commit that this process has just made, so that its own watches need
 * not read that commit back from the log.
 *
 * A commit consists of *parts*, each with guards (conditions on keys) and writes. The guards of an
 * applied part prove what was there before. A put of a key that was absent has created the entry,
 * at version 1. A delete of a key that existed has really deleted it. For any other write, only the
 * server knows the event.
 */
import type { Part, Write } from "../part.ts";
import { inRange, type KeyRange } from "../range.ts";
import type { Revision, WatchEvent } from "../store.ts";

/** A revision that this process has written, with the parts that were applied. */
export interface OwnCommit {
  readonly revision: Revision;
  readonly parts: readonly Part[];
}

/** The commit's events in `range`; `undefined` if the guards do not prove all of them. */
export function ownEvents(
  { parts, revision }: OwnCommit,
  range: KeyRange,
): WatchEvent[] | undefined {
  const events: WatchEvent[] = [];
  for (const { guards, writes } of parts) {
    for (const write of writes) {
      if (!inRange(range, write.key)) continue;
      const guard = guards.find(({ key }) => key === write.key);
      const event = guard && provenEvent(write, guard.is !== "absent", revision);
      if (!event) return undefined;
      events.push(event);
    }
  }
  return events;
}

function provenEvent(
  write: Write,
  existed: boolean,
  modRevision: Revision,
): WatchEvent | undefined {
  const { key } = write;
  if (write.op !== "put") return existed ? { type: "delete", key, modRevision } : undefined;
  if (existed) return undefined;
  const value = Buffer.from(write.value);
  const lease = write.lease !== undefined && { lease: write.lease };
  const entry = { key, value, createRevision: modRevision, modRevision, version: 1, ...lease };
  return { type: "put", key, modRevision, entry };
}
