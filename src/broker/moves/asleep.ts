/**
 * Builds the state of a workflow that goes to sleep. When its handler can only wait for steps
 * (child tasks, timers or signals), the attempt ends, and the task is `scheduled` until one of them
 * wakes it. `finish.ts` commits the result.
 *
 * One conditional transaction (a "part") stores the sleep, and creates the child tasks that the
 * handler has just requested. Its conditions ("guards") make sure that no wake-up is missed: the
 * steps' states must be as they were read, and so must the task's `bell/` key, which is written
 * while it runs if a signal arrives, or a step fails or frees a slot in a map. If the part is
 * refused, something has happened meanwhile, and the task resumes at once.
 *
 * The part is also refused if it would create tasks while the store is nearly full (`ADMISSION_KEY`
 * exists). The task then sleeps for {@link NO_SPACE_MS} before it tries again.
 */
import { type Guard, keyAbsent, type Part, type Write } from "../../store/part.ts";
import { type Attempt, withSteps } from "../../task/attempts/attempt.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { ADMISSION_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { afterSleep } from "../../task/records/next-counts.ts";
import {
  type SharedChanges,
  startsOf,
  toRunning,
  toScheduled,
} from "../../task/records/next-state.ts";
import type { AsleepRecord, SpecRecord, SpecSummary } from "../../task/records/records.ts";
import { countsOf } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { acquitted } from "./suspects.ts";

/** A task without a timer is checked by the Beat after this time, in case a wake-up was lost. */
const POLL_MS = 60_000;

/** How long a task sleeps when the store had no space for its steps. */
const NO_SPACE_MS = 10_000;

/** A step that is created when its parent falls asleep. */
export interface StepStart {
  /** The part that creates it; see `broker/enqueue/enqueue.ts`. */
  readonly part: Part;
  /** The key of its spec, the record whose presence means that the id is in use. */
  readonly specKey: string;
  /** Written instead if the id is in use: it records that fact among the parent's steps. */
  readonly taken: Write;
}

/**
 * The outcome of an attempt that waits for steps. From `AsleepRecord` it has what wakes the task,
 * such as the ids of child tasks (`on`), `signals`, or a time (`until`).
 */
export interface Sleep extends Omit<AsleepRecord, "task"> {
  readonly kind: "asleep";
  /** What the task waits for, in words for people. */
  readonly waitsFor: string;
  /** When the last of the steps that have failed in this attempt is tried again. Not stored. */
  readonly retryAt?: number;
  /** Conditions that hold as long as nothing has happened that the handler has not seen. */
  readonly guards: readonly Guard[];
  readonly starts: readonly StepStart[];
  /** The records of its steps that are stored with the sleep. */
  readonly writes: readonly Write[];
}

/**
 * The state of a sleeping task, with the guards and further writes (`also`) of the part that stores
 * it. `waiting` has the fields that every attempt passes on when its task waits again.
 */
export function asleep(
  attempt: Attempt,
  spec: SpecRecord,
  sleep: Sleep,
  at: number,
  waiting: SharedChanges,
): { readonly state: StateRecord; readonly guards: readonly Guard[]; readonly also: Write[] } {
  const { on, failures, signals, until, next, share, failing, waitsFor, starts } = sleep;
  const { warnAt, warnMs, stopping } = sleep;
  const state = toScheduled(attempt.state, at, {
    ...waiting,
    // The attempt has ended by itself, so the task is no longer suspected of crashing workers.
    ...acquitted({ ...countsOf(attempt.state), steps: 1 }),
    ...afterSleep(attempt.state),
    ...startsOf(attempt.state),
    ...withSteps(attempt),
    waitsFor,
    asleep: {
      on,
      ...(failures === undefined ? undefined : { failures }),
      ...(signals === undefined ? undefined : { signals }),
      ...(until === undefined ? undefined : { until }),
      ...(next === undefined ? undefined : { next }),
      ...(share === undefined ? undefined : { share }),
      ...(stopping === undefined ? undefined : { stopping }),
      ...(failing && { failing }),
      ...(warnAt && warnMs ? { warnAt, warnMs } : undefined),
      task: specSummary(spec),
    },
    dueAt: until ?? at + POLL_MS,
  });
  return {
    state,
    guards: [
      ...sleep.guards,
      ...(starts.length === 0 ? [] : [keyAbsent(ADMISSION_KEY)]),
      ...starts.map(({ specKey }) => keyAbsent(specKey)),
    ],
    also: [
      ...sleep.writes,
      ...starts.flatMap(({ part }) => part.writes),
      ...deadlinesWithSteps(attempt, spec),
    ],
  };
}

/**
 * A task's keys change their format with its first step, so that only versions of etask that know
 * steps touch it. This returns its deadline entries in the new format; none if the format stays.
 */
export function deadlinesWithSteps(
  { state }: Pick<Attempt, "state">,
  spec: SpecRecord | undefined,
): Write[] {
  if (!spec) return [];
  const format = formatOf(spec, toRunning(state, state.at, { steps: 1 }));
  return format === formatOf(spec, state) ? [] : deadlineWrites(spec, format);
}

/** The fields of the spec that are copied into the sleeping state, for the task's index entries. */
function specSummary(spec: SpecRecord): SpecSummary {
  const { id, name, queue, priority, sequence, when, unique, parent, preempt, limits } = spec;
  return {
    id,
    name,
    queue,
    priority,
    ...(sequence === undefined ? undefined : { sequence }),
    ...(when === undefined ? undefined : { when }),
    ...(unique === undefined ? undefined : { unique }),
    ...(parent === undefined ? undefined : { parent }),
    ...(preempt === undefined ? undefined : { preempt }),
    ...(limits === undefined ? undefined : { limits }),
    ...(spec.atMostOnce && { atMostOnce: 1 }),
    ...(spec.round && { round: spec.round }),
  };
}

/** The keys to read if a sleep is refused, from which `finish.ts` tells the cause. */
export function sleepRefusalKeys({ id }: Attempt, { starts }: Sleep): readonly string[] {
  const specs = starts.map(({ specKey }) => specKey);
  return [taskKey(id, "cancel"), ...(starts.length === 0 ? [] : [ADMISSION_KEY]), ...specs];
}

/** The sleep for a full store. It starts no steps; timers and signals still end it. */
export function sleepForSpace(sleep: Sleep, at: number): Sleep {
  const { next: _cannotStart, ...rest } = sleep;
  const until = Math.min(sleep.until ?? Number.POSITIVE_INFINITY, at + NO_SPACE_MS);
  return { ...rest, on: [], starts: [], waitsFor: "room in the store for its steps", until };
}
