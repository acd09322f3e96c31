/**
 * The stored records of limits, and their decoders. `limit-options.ts` has limits as users write
 * them.
 *
 * A limit has a name and a number (`count`). It may apply separately to each key, such as a tenant.
 * Each task carries its limits in its spec ({@link LimitRecord}), and the store has the current
 * settings of each name ({@link LimitSettings}). A task counts against a limit by holding a
 * *permit*: a numbered entry in the store, of which there are at most `count` for each key.
 */
import type { DeclaredHistory } from "./declarations.ts";
import {
  COMMON,
  type Decoder,
  decoder,
  type FieldTypes,
  isListOf,
  malformed,
  type RecordOf,
  typeGuardFor,
  type Validators,
} from "./record-schema.ts";

/**
 * The kind of a limit, which determines how long a task holds its permit:
 *
 * - `running`: while its handler runs;
 * - `unfinished`: from its first start until it has ended;
 * - `starts`: for the limit's period from each start, however long the task runs;
 * - `ready`: no permit. The keys take turns, and each starts `count` tasks in a row.
 */
export type LimitKind = "running" | "unfinished" | "starts" | "ready";

/** Every {@link LimitKind}. */
export const LIMIT_KINDS: readonly LimitKind[] = ["running", "unfinished", "starts", "ready"];

/** Whether tasks hold permits of this limit until they give them back. */
export function hasHolders({ kind }: Pick<LimitRecord, "kind">): boolean {
  return kind === "running" || kind === "unfinished";
}

interface LimitFieldTypes extends FieldTypes {
  readonly limitKind: LimitKind;
  readonly count: number;
  readonly perMs: number;
  readonly cost: number;
  readonly numbersByKey: Readonly<Record<string, LimitNumber>>;
  readonly pausesByKey: Readonly<Record<string, LimitPause>>;
  readonly authorsByKey: Readonly<Record<string, string>>;
}

const LIMIT_NUMBER = { count: "count", perMs: "perMs?" } as const;

/** The number of a limit, and for `starts` its period. */
export interface LimitNumber extends RecordOf<typeof LIMIT_NUMBER, LimitFieldTypes> {}

const LIMIT_RECORD = {
  name: "taskName",
  /** Tasks with the same name and key count together; absent: all with the name. */
  key: "id?",
  kind: "limitKind",
  /** For a budget, a rate limit with costs: how much one start of this task counts. */
  cost: "cost?",
} as const;

/** A limit of one task, as in its spec. Its number applies unless one is stored for the name. */
export interface LimitRecord extends LimitNumber, RecordOf<typeof LIMIT_RECORD, LimitFieldTypes> {}

const LIMIT_SETTINGS = {
  kind: "limitKind",
  /** Numbers that replace it for single keys. */
  keys: "numbersByKey?",
  /** Pauses, for single keys or under `""` for all. */
  paused: "pausesByKey?",
  /** Who has last set a number, for single keys or under `""` for the limit. */
  setBy: "authorsByKey?",
  /**
   * The only key that tasks use. People see and set its number as that of the limit. The limit's
   * own number then stands for no limit.
   */
  soleKey: "text?",
} as const;

/** `limit/{name}`: the current settings of a limit. */
export interface LimitSettings
  extends LimitNumber,
    RecordOf<typeof LIMIT_SETTINGS, LimitFieldTypes> {
  /** Tasks use it with keys, so it applies to each key. */
  readonly keyed?: true;
  /** For `starts`: the limit is a budget, which counts costs instead of starts. */
  readonly budget?: true;
  /** The last stored definition from code, and those that it replaced. */
  readonly declared?: DeclaredHistory;
  /**
   * An operator has set the number, and it has stayed through a rollback of the definition. The
   * flag is needed because the definition that came back may happen to have the same number.
   */
  readonly kept?: true;
}

/** The number for one key of a limit. A key may be any word, such as `constructor`. */
export function numberFor(settings: LimitSettings, key = ""): LimitNumber {
  const { keys } = settings;
  return (keys && Object.hasOwn(keys, key) && keys[key]) || settings;
}

const LIMIT_PAUSE = { at: "number", until: "number?" } as const;

/** A pause, in which no task starts. Without `until`, it lasts until the limit is resumed. */
export interface LimitPause extends RecordOf<typeof LIMIT_PAUSE> {
  readonly reason?: string;
  readonly by?: string;
}

const PERMIT = {
  /** The task that holds the permit. */
  id: "id?",
  /** The worker that took the task; empty if the permit has a {@link HoldRecord}. */
  worker: "text",
  /** The number of the batch in which the worker took the task, as in the task's state. */
  hand: "number?",
  /** The revision at which the task was taken, if the permit was rewritten in another version. */
  fence: "number?",
  /** The latest time at which the task starts. The permit counts for `perMs` from then. */
  at: "number?",
  perMs: "number?",
  /** If the handler is a step's: the top-level task above it. */
  root: "id?",
} as const;

/**
 * `permit/{name}/{key}#{number}`: one permit of a limit, and who holds it. It has four uses:
 *
 * - A task's permit of a `running` or `unfinished` limit has `id` and `hand`.
 * - A permit of a `starts` limit has `at` and `perMs` instead of `hand`.
 * - A lent permit, which the worker reuses for any of its tasks, has no `id`.
 * - A zombie marker says that a handler has outlasted its attempt. Only it may have `root`.
 */
export interface PermitRecord extends RecordOf<typeof PERMIT> {
  /** For `running`: the holder is an idle task, which gives the permit back if others wait. */
  readonly preempt?: true;
}

const HOLD = {
  /** The task that had the permit, and the permit's key. */
  id: "id",
  permit: "text",
  /** The lowest *fence* (revision at which an attempt began) of a call made under the permit. */
  since: "number",
  /** 1: the calls of the task's steps count, too. */
  steps: "number?",
  /** 1: a manual retry has used the permit, so calls after this record count, too. */
  inherited: "number?",
} as const;

/**
 * `held/{id}#{permit}`: a permit that outlasts its task, because a call to an agent that was made
 * under it may still be running.
 */
export interface HoldRecord extends RecordOf<typeof HOLD> {}

const VALIDATORS: Validators<LimitFieldTypes> = {
  ...COMMON,
  limitKind: (value) => LIMIT_KINDS.some((known) => known === value),
  count: (value) => Number.isInteger(value) && Number(value) > 0,
  cost: (value) => Number.isSafeInteger(value) && Number(value) >= 0,
  perMs: (value) => Number(value) > 0,
  numbersByKey: (value) => Object.values(Object(value)).every((each) => isLimitNumber(each)),
  pausesByKey: (value) => Object.values(Object(value)).every((each) => isPause(each)),
  authorsByKey: (value) => Object.values(Object(value)).every((each) => typeof each === "string"),
};

const isLimitNumber = typeGuardFor(VALIDATORS, LIMIT_NUMBER);
const isPause = typeGuardFor(VALIDATORS, LIMIT_PAUSE);
const isLimitRecord = typeGuardFor(VALIDATORS, { ...LIMIT_NUMBER, ...LIMIT_RECORD });
const settingsIn: Decoder<LimitSettings> = decoder(VALIDATORS, {
  ...LIMIT_NUMBER,
  ...LIMIT_SETTINGS,
});

/** Whether `given` is a non-empty list of valid limit records, as stored with a task. */
export function isLimitRecords(given: unknown): boolean {
  const isLimit = (each: unknown) => isLimitRecord(each) && hasValidPeriod(each);
  return isListOf(given, isLimit) && (given as unknown[]).length > 0;
}

/** A rate limit (`starts`) must have a period, and no other kind of limit may have one. */
function hasValidPeriod({ kind, perMs }: LimitNumber & { readonly kind: LimitKind }): boolean {
  return (kind === "starts") === (perMs !== undefined);
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a limit's settings. */
export function decodeLimit(bytes: Uint8Array): LimitSettings {
  const settings = settingsIn(bytes);
  if (hasValidPeriod(settings)) return settings;
  throw malformed("perMs");
}

const PREEMPT_FIELD = Buffer.from('"preempt":true');
const START_TIME_FIELD = Buffer.from('"at":');

/** Whether a permit's holder is an idle task that gives it back when others wait for it. */
export function isGivenBack(permit: Uint8Array): boolean {
  return contains(permit, PREEMPT_FIELD);
}

/** Whether a permit belongs to a rate limit (`starts`), and so counts for a period. */
export function isForStart(permit: Uint8Array): boolean {
  return contains(permit, START_TIME_FIELD);
}

/**
 * This runs for every permit in the store, so it searches the bytes instead of decoding them. That
 * is safe, because no id contains a quotation mark.
 */
function contains({ buffer, byteOffset, byteLength }: Uint8Array, field: Buffer): boolean {
  return Buffer.from(buffer, byteOffset, byteLength).includes(field);
}

/** Reads a permit. */
export const decodePermit: Decoder<PermitRecord> = decoder(COMMON, PERMIT);

/** Reads the record of a permit that outlasts its task. */
export const decodeHold: Decoder<HoldRecord> = decoder(COMMON, HOLD);
