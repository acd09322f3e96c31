import { publish } from "../../base/events/events.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Entry } from "../../store/store.ts";
import { isSubqueueKey } from "../../task/keys/limit-keys.ts";
import { parseReadyKey } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";

/**
 * Decodes a ready entry. If the entry is damaged, or etask would not have written it, publishes an
 * event and returns `undefined`.
 */
export function readReady(entry: Entry): ReadyEntry | undefined {
  const position = parseReadyKey(entry.key);
  if (!position) {
    const reason = "The key is not a valid key for a waiting task.";
    publish("etask:record:malformed", { key: entry.key, reason });
    return undefined;
  }
  const record = readOr(entry, decodeReady);
  const { key, modRevision, value } = entry;
  // A task that still needs permits of its limits must wait in the subqueue of those limits.
  const isMisplaced =
    record?.limits && !isSubqueueKey(key) && limitsToPass(record, record).length > 0;
  if (isMisplaced) {
    // A worker that took it from here would ignore its limits.
    const reason = "The task has limits but is not queued under them.";
    publish("etask:record:malformed", { key, reason });
    return undefined;
  }
  return record && { key, modRevision, record, position, bytes: value.byteLength };
}
