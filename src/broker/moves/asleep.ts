/**
 * Puts a task to sleep while it waits for its steps.
 *
 * One commit stores the sleep and creates the steps that the task has just requested. It is guarded
 * by the states of the steps as they were read, and by the bell: a key that is written when
 * something happens while the task runs. If it is refused, something has happened meanwhile, and
 * the task resumes at once. Only if the store accepts no new tasks does it sleep for
 * {@link NO_SPACE_MS} first.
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

/** Delay of Beat's first check of a sleeping task; see `forgotten.ts`. */
const POLL_MS = 60_000;

/** How long a task sleeps when the store had no space for its steps. */
const NO_SPACE_MS = 10_000;

/** A step that is created when its parent falls asleep. */
export interface StepStart {
  /** The part that creates it; see `broker/enqueue/enqueue.ts`. */
  readonly part: Part;
  /** The key of its spec. */
  readonly specKey: string;
  /** Records with the parent's steps that another task has this id. */
  readonly taken: Write;
}

/** The outcome of an attempt that waits for steps: what wakes the task, and what to write. */
export interface Sleep extends Omit<AsleepRecord, "task"> {
  readonly kind: "asleep";
  readonly waitsFor: string;
  /** When the last of the steps that have failed in this attempt is tried again. Not stored. */
  readonly retryAt?: number;
  /** Hold while nothing has happened that the task has not seen. */
  readonly guards: readonly Guard[];
  readonly starts: readonly StepStart[];
  /** Records of its steps. */
  readonly writes: readonly Write[];
}

/** The state of a sleeping task, with the guards and writes of the part that stores it. */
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
 * The deadline entries of a task whose first step changes its format: only versions that know steps
 * may touch it then.
 */
export function deadlinesWithSteps(
  { state }: Pick<Attempt, "state">,
  spec: SpecRecord | undefined,
): Write[] {
  if (!spec) return [];
  const format = formatOf(spec, toRunning(state, state.at, { steps: 1 }));
  return format === formatOf(spec, state) ? [] : deadlineWrites(spec, format);
}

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

/** The keys that `endRefusal` needs if a sleep is refused. */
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
