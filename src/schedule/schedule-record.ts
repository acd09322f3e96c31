/**
 * The record of a schedule, stored at `schedule/{name}`: the user's definition, and the Beat's
 * progress through it. A tick is a time at which the schedule is due, and a run is the task created
 * for it.
 *
 * Each shape is a table from field name to kind, such as `{ tick: "whole", end: "end?" }`, where
 * `?` means optional. `RecordOf` derives the type from a table, and `typeGuardFor` and `decoder`
 * derive the runtime check. A new field needs only a line in its table. A new kind also needs its
 * type in `ScheduleKinds`, and its check in `KIND_CHECKS`.
 */
import type { ResolvedClaim, ResolvedDebounce } from "../task/define/claim.ts";
import { WORKER_ADDED_OPTIONS } from "../task/define/enqueue-options.ts";
import type { ClaimKind } from "../task/keys/claim-keys.ts";
import type { LimitRecord } from "../task/records/limit-record.ts";
import { isLimitRecords } from "../task/records/limit-record.ts";
import type { PauseRecord } from "../task/records/queue-record.ts";
import {
  COMMON,
  type Decoder,
  decoder,
  type FieldTypes,
  isListOf,
  isObject,
  type RecordOf,
  typeGuardFor,
  type Validators,
} from "../task/records/record-schema.ts";
import type { TaskSettings } from "../task/records/records.ts";
import { TASK_STATES, type TaskState } from "../task/records/state.ts";
import { formatOf } from "../task/records/task-format.ts";
import type { TimingRecord } from "./timing.ts";

/** Most runs that wait for an earlier one to end. */
export const BUFFERED_MAX = 100;
/** Number of last runs that a schedule remembers. */
export const RUNS_KEPT = 10;

/** The options that no worker adds to a run, or reports as missing; see `settingsOfRuns`. */
const SETTLED: readonly string[] = [
  ...WORKER_ADDED_OPTIONS.filter((option) => option !== "limit" && option !== "atMostOnce"),
  "queue",
  "priority",
];

/** What happens to a run if an earlier one has not ended. */
export type Overlap = "skip" | "bufferOne" | "bufferAll" | "cancelOther" | "allow";

/** Every {@link Overlap}. */
export const OVERLAPS: readonly Overlap[] = [
  "skip",
  "bufferOne",
  "bufferAll",
  "cancelOther",
  "allow",
];

/** Why a tick creates no task. */
export type SkipReason = "missed" | "overlap" | "buffer-full" | "replaced" | ClaimKind;

/**
 * The latest streak of ticks that created no task: the last reason, the first and last tick,
 * and their number. `fired` is the schedule's count of runs then, so a new run ends the streak.
 */
const SKIPS = {
  why: "text",
  since: "number",
  last: "number",
  count: "number",
  fired: "number",
} as const;

/** The TypeScript type of each kind that the tables below use, besides the common kinds. */
interface ScheduleKinds extends FieldTypes {
  readonly skips: RecordOf<typeof SKIPS> & { readonly why: SkipReason };
  readonly definition: DefinitionRecord;
  readonly timing: TimingRecord;
  readonly overlap: Overlap;
  readonly catchUp: "none" | "last" | number;
  readonly limits: readonly LimitRecord[];
  readonly throttle: { readonly key: string; readonly perMs: number };
  readonly debounce: { readonly key: string } & ResolvedDebounce;
  readonly declared: DeclaredRecord;
  readonly pause: PauseRecord;
  readonly runs: readonly RunRecord[];
  readonly end: TaskState | "removed";
  readonly ticks: readonly number[];
  readonly tickRanges: readonly (readonly [number, number])[];
}

const DEFINITION = {
  task: "taskName",
  queue: "queue",
  priority: "number",
  totalMs: "number?",
  warnMs: "number?",
  limits: "limits?",
  rhythm: "timing",
  jitterMs: "number?",
  overlap: "overlap",
  /** 1: `overlap` is `"skip"` by choice and not by default, so it also skips missed runs. */
  skipGiven: "number?",
  /** A number: all runs that were missed within that many milliseconds. */
  catchUp: "catchUp",
  expiresInMs: "number?",
  /** At most one of these three is set: the schedule's `unique`, or else the task's own option. */
  unique: "id?",
  throttle: "throttle?",
  debounce: "debounce?",
} as const;

/** The definition of a schedule, with every default filled in. */
export interface DefinitionRecord extends TaskSettings, RecordOf<typeof DEFINITION, ScheduleKinds> {
  readonly input?: unknown;
}

/** The *claim* of each run, if any: the key it holds for `unique`, `throttle` or `debounce`. */
export function claimOfRuns(claims: Pick<DefinitionRecord, ClaimKind>): ResolvedClaim | undefined {
  const { unique, throttle, debounce } = claims;
  if (unique !== undefined) return { kind: "unique", key: unique };
  if (throttle) return { kind: "throttle", ...throttle };
  return debounce && { kind: "debounce", ...debounce };
}

/** Whether a schedule is a scheduler of `etask/bullmq`; `bullmq/names.ts` gives it its name. */
export function isJobScheduler(name: string, { task, ownWorker }: DefinitionRecord): boolean {
  return ownWorker !== undefined && name.startsWith(`${task}.`);
}

/**
 * Returns the settings that each run inherits, by leaving out the schedule's own fields.
 *
 * No deploy updates a schedule that is not declared. So its runs get `byName`, and the worker adds
 * a `limit`, `atMostOnce` or `tags` that the task has gained since. All other options count as
 * set, because the record does not say which ones were.
 */
export function settingsOfRuns({ definition, declared }: ScheduleRecord): TaskSettings {
  const { task, input, rhythm, jitterMs, overlap, catchUp, expiresInMs, ...rest } = definition;
  const { skipGiven, unique, throttle, debounce, ...settings } = rest;
  if (declared || settings.byName) return settings;
  return { ...settings, byName: settings.limitsGiven ? [...SETTLED, "limit"] : SETTLED };
}

const RUN = {
  tick: "whole",
  id: "text",
  /** How its task ended, once that was seen; `"removed"` if it was removed before. */
  end: "end?",
} as const;

/** One run of a schedule. */
export interface RunRecord extends RecordOf<typeof RUN, ScheduleKinds> {
  /** Whether it was triggered by hand. */
  readonly triggered?: boolean;
}

const DECLARED = {
  app: "text",
  /** Hash of the definition. */
  hash: "text",
  version: "number",
  /** Hashes of earlier definitions, the newest last. */
  superseded: "texts",
  /** Since when the code of the app no longer declares it. */
  droppedAt: "number?",
  /** 1 once a worker or Beat has run with this definition. */
  ran: "number?",
  /** 1 if the last process that opened the app had another definition, and could not store it. */
  refused: "number?",
} as const;

/** The app that declared a schedule, and the definitions that were replaced. */
export interface DeclaredRecord extends RecordOf<typeof DECLARED> {}

const SCHEDULE_RECORD = {
  definition: "definition",
  /** Absent if it was created by `app.schedules` or the command line. */
  declared: "declared?",
  paused: "pause?",
  createdAt: "number",
  updatedAt: "number",
  /** Every tick up to this one was handled. */
  lastTick: "number?",
  /** The next tick to handle; absent if there is none. */
  nextTick: "number?",
  /** When `nextTick` was last computed from the clock, which reveals a clock that was ahead. */
  reckonedAt: "number?",
  /** Ranges of ticks, as first and last, that a promotion or a wrong clock has handled early. */
  early: "tickRanges?",
  /** Number of ticks that created a task, and of those that did not. */
  fired: "number",
  skipped: "number",
  skips: "skips?",
  /** Ticks whose runs wait for an earlier one to end, in order. */
  buffered: "ticks",
  /** The last runs, in order. */
  runs: "runs",
  /** Random, and new with each edit but not with a run. A writer recognizes its own edit by it. */
  nonce: "text",
} as const;

/** `schedule/{name}` */
export interface ScheduleRecord extends RecordOf<typeof SCHEDULE_RECORD, ScheduleKinds> {}

/**
 * Encodes a schedule. If its tasks have limits, versions of etask without limits cannot read it,
 * because they would create the tasks without them.
 */
export function encodeSchedule(record: ScheduleRecord): Uint8Array {
  return formatOf(record.definition).encode(record);
}

const KIND_CHECKS: Validators<ScheduleKinds> = {
  ...COMMON,
  definition: (value) => isDefinition(value),
  timing: isTiming,
  overlap: (value) => OVERLAPS.some((known) => known === value),
  catchUp: (value) => value === "none" || value === "last" || typeof value === "number",
  limits: isLimitRecords,
  throttle: typeGuardFor(COMMON, { key: "id", perMs: "number" }),
  debounce: typeGuardFor(COMMON, { key: "id", waitMs: "number", maxWaitMs: "number" }),
  declared: typeGuardFor(COMMON, DECLARED),
  skips: typeGuardFor(COMMON, SKIPS),
  pause: typeGuardFor(COMMON, { at: "number" }),
  runs: (value) => isListOf(value, isRun),
  end: (value) => value === "removed" || TASK_STATES.some((state) => state === value),
  ticks: (value) => isListOf(value, COMMON.whole),
  tickRanges: (value) => isListOf(value, isTickRange),
};

const TIMING = { startAt: "number?", endAt: "number?", everyMs: "number?", at: "number?" } as const;
const hasTimingNumbers = typeGuardFor(COMMON, TIMING);
const isCron = typeGuardFor(COMMON, { cron: "text", timeZone: "text" });
const isDefinition = typeGuardFor(KIND_CHECKS, DEFINITION);
const isRun = typeGuardFor(KIND_CHECKS, RUN);

/** Reads a schedule. */
export const decodeSchedule: Decoder<ScheduleRecord> = decoder(KIND_CHECKS, SCHEDULE_RECORD);

function isTiming(value: unknown): boolean {
  if (!hasTimingNumbers(value)) return false;
  const { at, everyMs = 0 } = value;
  return at !== undefined || everyMs >= 1 || (isCron(value) && isObject(Object(value).dst));
}

function isTickRange(value: unknown): boolean {
  return isListOf(value, COMMON.whole) && (value as unknown[]).length === 2;
}
