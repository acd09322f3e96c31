/**
 * Updates the schedule of a task that runs again.
 *
 * A schedule stores its last runs and how they ended, so that it need not read their tasks at every
 * instant. The commit of a new run lists the task without an end, so that `overlap` applies to it.
 * It writes the schedule even if no end is stored yet, so that a Beat which has just read the old
 * end fails to store it.
 */

import { fieldsIn } from "../../base/values/json.ts";
import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { OPEN_RUNS_MAX, scheduleKey } from "../../task/keys/keyspace.ts";
import { recordEncoder, type SpecRecord } from "../../task/records/records.ts";

/** The fields of a run that are needed here. Only `schedule/` knows the others. */
interface Run {
  readonly id: string;
  readonly tick: number;
  readonly end?: unknown;
}

const NOTHING: Part = { guards: [], writes: [] };

/** What the commit needs to update the task's schedule, if it has one. A resolve starts no run. */
export async function runAgain(
  store: Store,
  { id, schedule }: SpecRecord,
  { isResolve = false }: { readonly isResolve?: boolean } = {},
): Promise<Part> {
  const entry = schedule && (await store.get(scheduleKey(schedule.name)));
  const { v, ...record } = fieldsIn(entry?.value);
  if (!entry || typeof v !== "number" || !Array.isArray(record.runs)) return NOTHING;
  const runs: Run[] = record.runs.map(Object);
  const index = runs.findIndex((run) => run.id === id);
  if (index >= 0) runs[index] = { ...(runs[index] as Run), end: undefined };
  else {
    const holdsBack = !isResolve && Object(record.definition).overlap !== "allow";
    if (!holdsBack || runs.length >= OPEN_RUNS_MAX) return NOTHING;
    const { name, tick } = schedule;
    const run = { tick, id, ...(id.startsWith(`${name}@trigger-`) && { triggered: true }) };
    runs.splice(runs.findLastIndex((other) => other.tick <= tick) + 1, 0, run);
  }
  const { key, modRevision } = entry;
  const writes = [put(key, recordEncoder(v)({ ...record, runs }))];
  return { guards: [keyUnchanged(key, modRevision)], writes };
}
