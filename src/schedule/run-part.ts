/** Builds the atomic write for a run: the schedule advances and its task is created, or neither. */

import { hash } from "../base/values/hash.ts";
import { enqueuePart } from "../broker/enqueue/enqueue.ts";
import { encodeSpec, withAdditions } from "../broker/enqueue/spec.ts";
import type { Holder } from "../broker/moves/claim-holder.ts";
import { debouncePart } from "../broker/moves/debounce.ts";
import { keyPresent, keyUnchanged, type Part, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import type { Additions, EnqueueCall } from "../task/define/middleware.ts";
import { tagMismatch } from "../task/enqueue/same-name.ts";
import { ADMISSION_KEY, OPEN_RUNS_MAX, scheduleKey, taskKey } from "../task/keys/keyspace.ts";
import { seedOfTick } from "../task/steps/seeds.ts";
import type { StoredSchedule } from "./change-schedule.ts";
import {
  claimOfRuns,
  type DefinitionRecord,
  encodeSchedule,
  RUNS_KEPT,
  type RunRecord,
  type ScheduleRecord,
  settingsOfRuns,
} from "./schedule-record.ts";

/** `{schedule}@{instant in ISO 8601}`: the same for every Beat, so an instant has only one task. */
export function tickId(schedule: string, tick: number): string {
  return `${schedule}@${new Date(tick).toISOString()}`;
}

/** Delay of a run after its instant; the same for every Beat. */
export function jitterOf(schedule: string, tick: number, jitterMs = 0): number {
  return jitterMs === 0 ? 0 : hash(`${schedule}@${tick}`) % (jitterMs + 1);
}

/** The sequence and the creation time of a new task. */
export interface RunFacts {
  /** A fresh ULID. */
  readonly sequence: string;
  readonly now: number;
  /** For a tick in a store of layout 3: the store's salt. */
  readonly salt?: string | undefined;
}

/** The enqueue of a run, as middleware sees it. */
export function callOf({ name, record: { definition } }: StoredSchedule): EnqueueCall {
  return { name: definition.task, queue: definition.queue, count: 1, schedule: name };
}

/**
 * Creates the task of a run and replaces the schedule with `next`. Guarded by the schedule being
 * unchanged, the task not existing, and new tasks being accepted. If the part is refused, it reads
 * in this order: the task's spec, the schedule, the key whose presence means that no new tasks are
 * accepted, and, if the task has a claim, the holder of that.
 */
export function runPart(
  { name, record, revision }: StoredSchedule,
  next: ScheduleRecord,
  run: RunRecord,
  facts: RunFacts,
  added: Additions = {},
): Part {
  const { definition } = record;
  const jitterMs = run.triggered ? 0 : jitterOf(name, run.tick, definition.jitterMs);
  const startAt = run.tick + jitterMs + (definition.debounce?.waitMs ?? 0);
  const request = withAdditions(requestOf(name, definition, run, startAt), added);
  const { sequence, now: createdAt, salt } = facts;
  const seed = salt === undefined ? undefined : seedOfTick(salt, run.id, definition.task);
  const { spec, bytes } = encodeSpec(request, { sequence, createdAt }, seed);
  const enqueue = enqueuePart(spec, bytes);
  const [, ...claimKeys] = enqueue.otherwise ?? [];
  const key = scheduleKey(name);
  return {
    ...enqueue,
    guards: [keyUnchanged(key, revision), ...enqueue.guards],
    writes: [put(key, encodeSchedule(next)), ...enqueue.writes],
    otherwise: [taskKey(run.id, "spec"), key, ADMISSION_KEY, ...claimKeys],
  };
}

/**
 * Replaces the schedule with `next` without creating a task; with `id`, only if the task with that
 * id exists.
 */
export function advancePart(
  { name, revision }: StoredSchedule,
  next: ScheduleRecord,
  id?: string,
): Part {
  const key = scheduleKey(name);
  return {
    guards: [keyUnchanged(key, revision), ...(id ? [keyPresent(taskKey(id, "spec"))] : [])],
    writes: [put(key, encodeSchedule(next))],
    otherwise: [key],
  };
}

/**
 * Merges an instant of the schedule into the waiting task of a debounce, like any other call.
 * `undefined` if the claim is not held by a debounce, or by a task with other tags.
 */
export async function joinPart(
  store: Store,
  { definition }: ScheduleRecord,
  { task }: Holder,
  now: number,
): Promise<Part | undefined> {
  const { debounce, input, limits, priority } = definition;
  if (!task || !debounce || (await tagMismatch(store, definition, task.spec))) return undefined;
  return debouncePart(task, { input, limits, priority, tagged: definition, how: debounce }, now);
}

/**
 * Adds a run to the record, whose runs must have the ends that were just read. If there are too
 * many, those that have ended are dropped. The others hold back later runs, so they stay up to a
 * higher bound, at which the oldest triggered one goes.
 */
export function withRun(record: ScheduleRecord, run: RunRecord): ScheduleRecord {
  const runs = [...record.runs, run];
  const mayOverlap = record.definition.overlap === "allow";
  while (runs.length > RUNS_KEPT) {
    const ended = runs.findIndex(({ end }) => end !== undefined);
    if (ended >= 0 || mayOverlap) runs.splice(Math.max(ended, 0), 1);
    else if (runs.length <= OPEN_RUNS_MAX) break;
    else runs.splice(Math.max(runs.slice(0, -1).findIndex(isTriggered), 0), 1);
  }
  return { ...record, fired: record.fired + 1, runs };
}

function isTriggered({ triggered }: RunRecord): boolean {
  return triggered === true;
}

function requestOf(schedule: string, definition: DefinitionRecord, run: RunRecord, at: number) {
  return {
    name: definition.task,
    input: definition.input,
    options: {
      id: run.id,
      idPrefix: "",
      delayMs: undefined,
      at,
      expiresInMs: definition.expiresInMs,
      expiresAt: undefined,
      settings: settingsOfRuns(definition),
    },
    claim: claimOfRuns(definition),
    schedule: { name: schedule, tick: run.tick },
  };
}
