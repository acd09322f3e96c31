import type { Part, Write } from "../part.ts";
import type { Revision, WatchEvent } from "../store.ts";

/**
 * The events of a revision that consists of these applied parts, for the keys that are watched.
 * `undefined` unless their guards prove each event, because only the log knows what a key held.
 */
export function ownEvents(
  parts: readonly Part[],
  revision: Revision,
  isWatched: (key: string) => boolean,
): WatchEvent[] | undefined {
  const events: WatchEvent[] = [];
  for (const { guards, writes } of parts) {
    for (const write of writes) {
      if (!isWatched(write.key)) continue;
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
