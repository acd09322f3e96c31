/**
 * Puts a workflow to sleep. When its handler can only wait for steps (child tasks, timers or
 * signals), the attempt ends, and the task is `scheduled` until one of them wakes it.
 *
 * One part stores the sleep, and creates the child tasks that the handler has just requested. Its
 * guards make sure that no wake-up is missed: the steps' states must be as they were read, and so
 * must the task's notification key (`bell/`). That key is written while the task runs if a signal
 * arrives, or a step fails or frees a slot in a map. If the part is refused, something has happened
 * meanwhile, and the task resumes at once (`refused-ends.ts`).
 */
import type { Guard, Part, Write } from "../../store/part.ts";
import { type Attempt, firstStepFields } from "../../task/attempts/attempt.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { afterSleep } from "../../task/records/next-counts.ts";
import {
  type SharedChanges,
  savedStartTimes,
  toRunning,
  toScheduled,
} from "../../task/records/next-state.ts";
import { type AsleepRecord, countsOf, type SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { clearedCounts } from "./suspects.ts";

/** A task without a timer is checked by the Beat after this time, in case a wake-up was lost. */
const POLL_MS = 60_000;

/** A step that is created when its parent falls asleep. */
export interface StepStart {
  /** The part that creates it; see `broker/enqueue/enqueue.ts`. */
  readonly part: Part;
  /** The key of its spec, which exists if the id is in use. */
  readonly specKey: string;
  /** Written instead if the id is in use: it records that fact among the parent's steps. */
  readonly taken: Write;
}

/** The outcome of an attempt that waits for steps. `AsleepRecord` says what wakes the task. */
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

/** The state of the sleeping task. `changes` are those of every task that waits again. */
export function sleepingState(
  attempt: Attempt,
  spec: SpecRecord,
  sleep: Sleep,
  at: number,
  changes: SharedChanges,
): StateRecord {
  const { state } = attempt;
  const workflowFields = firstStepFields(attempt);
  return toScheduled(state, at, {
    ...changes,
    ...clearedCounts({ ...countsOf(state), ...workflowFields }),
    ...afterSleep(state),
    ...savedStartTimes(state),
    ...workflowFields,
    waitsFor: sleep.waitsFor,
    asleep: asleepRecord(sleep, spec),
    dueAt: sleep.until ?? at + POLL_MS,
  });
}

/** The stored fields of a sleep, and a copy of the fields of the spec that a wake-up needs. */
function asleepRecord(sleep: Sleep, spec: SpecRecord): AsleepRecord {
  const { on, failures, signals, until, next, share, stopping, failing, warnAt, warnMs } = sleep;
  const { id, name, queue, priority, sequence, when, unique, parent, preempt, limits } = spec;
  return {
    on,
    ...definedFields({ failures, signals, until, next, share, stopping, failing }),
    ...(warnAt && warnMs ? { warnAt, warnMs } : undefined),
    task: {
      id,
      name,
      queue,
      priority,
      ...definedFields({ sequence, when, unique, parent, preempt, limits }),
      ...(spec.atMostOnce && { atMostOnce: 1 }),
      ...(spec.round && { round: spec.round }),
    },
  };
}

type DefinedFields<T> = { [Key in keyof T]?: Exclude<T[Key], undefined> };

function definedFields<T extends object>(fields: T): DefinedFields<T> {
  const defined: Partial<T> = {};
  for (const key in fields) if (fields[key] !== undefined) defined[key] = fields[key];
  return defined as DefinedFields<T>;
}

/**
 * A task's keys change their format with its first step, so that only versions of etask that know
 * steps touch it. This returns its deadline entries in the new format; none if the format stays.
 */
export function deadlinesWithSteps({ state }: Attempt, spec: SpecRecord | undefined): Write[] {
  if (!spec) return [];
  const format = formatOf(spec, toRunning(state, state.at, { steps: 1 }));
  return format === formatOf(spec, state) ? [] : deadlineWrites(spec, format);
}
