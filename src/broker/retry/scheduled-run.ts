/**
 * Updates the schedule of a task that runs again.
 *
 * A schedule stores how its last runs ended, so that it need not read their tasks at every instant.
 * The commit of a new run removes the task's end from the schedule, so that it counts as running.
 */

import { decodeJson } from "../../base/values/json.ts";
import { type Guard, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { scheduleKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** What the part that retries a task needs to update its schedule. */
interface ScheduledRun {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
}

/**
 * Reads the schedule of a task. Empty if the task has none, or the schedule has not stored its end.
 */
export async function runAgain(store: Store, { id, schedule }: SpecRecord): Promise<ScheduledRun> {
  const entry = schedule && (await store.get(scheduleKey(schedule.name)));
  const record = entry && withoutEnd(entry, id);
  if (!record) return { guards: [], writes: [] };
  const { key, modRevision } = entry;
  return { guards: [keyUnchanged(key, modRevision)], writes: [put(key, encodeRecord(record))] };
}

/**
 * Copies the record without the end of this run. The other fields are left as they are, because
 * only `schedule/` knows them.
 */
function withoutEnd(entry: Entry, id: string): object | undefined {
  const { v: _version, ...record } = (readOr(entry, decodeJson) ?? {}) as Record<string, unknown>;
  const runs: readonly { id?: unknown; end?: unknown }[] = Array.isArray(record.runs)
    ? record.runs
    : [];
  if (!runs.some((run) => run.id === id && run.end !== undefined)) return undefined;
  return { ...record, runs: runs.map((run) => (run.id === id ? { ...run, end: undefined } : run)) };
}
