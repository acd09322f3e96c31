/**
 * Updates a schedule's record when a task that the schedule has started is retried or resolved.
 *
 * A schedule stores a list of its last runs and how each ended, so that the Beat need not read
 * their tasks whenever the schedule is due. A retry makes that stored end wrong. So the retry's
 * commit lists the run without an end, and the schedule's `overlap` option applies to it again.
 *
 * The schedule is written even if no end is stored yet. A Beat may just have read the task's old
 * end, and the write makes that Beat's commit fail.
 */

import { fieldsIn } from "../../base/values/json.ts";
import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { OPEN_RUNS_MAX, scheduleKey } from "../../task/keys/keyspace.ts";
import { recordEncoder, type SpecRecord } from "../../task/records/records.ts";

/** The fields of a run that are needed here. Only `schedule/` knows the others. */
interface Run {
  readonly id: string;
  /** The time for which the run was scheduled. */
  readonly tick: number;
  readonly end?: unknown;
}

const EMPTY_PART: Part = { guards: [], writes: [] };

/**
 * The guards and writes that clear the stored end of the task's run. They are empty if the task has
 * no schedule.
 *
 * A run that has dropped out of the list is inserted again in order of time, but only if it can
 * hold back other runs. It cannot if the schedule allows overlap, or after a resolve, which starts
 * nothing.
 */
export async function scheduleUpdatePart(
  store: Store,
  { id, schedule }: SpecRecord,
  { isResolve = false }: { readonly isResolve?: boolean } = {},
): Promise<Part> {
  const entry = schedule && (await store.get(scheduleKey(schedule.name)));
  // `v` is the version of the record's format, which the write preserves.
  const { v, ...record } = fieldsIn(entry?.value);
  if (!entry || typeof v !== "number" || !Array.isArray(record.runs)) return EMPTY_PART;
  const runs: Run[] = record.runs.map(Object);
  const index = runs.findIndex((run) => run.id === id);
  if (index >= 0) runs[index] = { ...(runs[index] as Run), end: undefined };
  else {
    const holdsBack = !isResolve && Object(record.definition).overlap !== "allow";
    if (!holdsBack || runs.length >= OPEN_RUNS_MAX) return EMPTY_PART;
    const { name, tick } = schedule;
    const run = { tick, id, ...(id.startsWith(`${name}@trigger-`) && { triggered: true }) };
    runs.splice(runs.findLastIndex((other) => other.tick <= tick) + 1, 0, run);
  }
  const { key, modRevision } = entry;
  const writes = [put(key, recordEncoder(v)({ ...record, runs }))];
  return { guards: [keyUnchanged(key, modRevision)], writes };
}
