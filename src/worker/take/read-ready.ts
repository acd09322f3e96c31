import { publish } from "../../base/events/events.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Entry } from "../../store/store.ts";
import { isSubqueueKey } from "../../task/keys/limit-keys.ts";
import { parseReadyKey } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { openLimits } from "../../task/records/index-entries.ts";

/**
 * Decodes an entry of the ready index. A foreign or damaged one is reported; returns `undefined`.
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
  const isLost = record?.limits && !isSubqueueKey(key) && openLimits(record, record).length > 0;
  if (isLost) {
    // A worker that took it from here would ignore its limits.
    const reason = "The task has limits but is not queued under them.";
    publish("etask:record:malformed", { key, reason });
    return undefined;
  }
  return record && { key, modRevision, record, position, bytes: value.byteLength };
}
