/**
 * Derives watch events from a commit that this process has just made, so that its own watches need
 * not read that commit back from the log.
 *
 * The guards of an applied part prove what was there before. A put of a key that was absent has
 * created the entry, at version 1. A delete of a key that existed has really deleted it. For any
 * other write, only the server knows the event.
 */
import type { Part } from "../part.ts";
import { ChangedKeys, inRange, type KeyRange } from "../range.ts";
import type { Revision, WatchEvent } from "../store.ts";

/** A revision that this process has written, with the parts that were applied. */
export interface OwnCommit {
  readonly revision: Revision;
  readonly parts: readonly Part[];
  readonly changed: ChangedKeys;
}

/** Describes the commit that has applied `parts`. */
export function ownCommit(revision: Revision, parts: readonly Part[]): OwnCommit {
  const keys = () => parts.flatMap(({ writes }) => writes.map(({ key }) => key));
  return { revision, parts, changed: new ChangedKeys(keys) };
}

/** The commit's events in `range`; `undefined` if the guards do not prove all of them. */
export function ownEvents(commit: OwnCommit, range: KeyRange): WatchEvent[] | undefined {
  const modRevision = commit.revision;
  const events: WatchEvent[] = [];
  if (!commit.changed.mayTouch(range)) return events;
  for (const { guards, writes } of commit.parts) {
    for (const write of writes) {
      const { key } = write;
      if (!inRange(range, key)) continue;
      const guard = guards.find((each) => each.key === key);
      if (!guard) return undefined;
      const existed = guard.is !== "absent";
      if (write.op === "put" && !existed) {
        const value = Buffer.from(write.value);
        const plain = { key, value, createRevision: modRevision, modRevision, version: 1 };
        const entry = write.lease === undefined ? plain : { ...plain, lease: write.lease };
        events.push({ type: "put", key, modRevision, entry });
      } else if (write.op !== "put" && existed) events.push({ type: "delete", key, modRevision });
      else return undefined;
    }
  }
  return events;
}
