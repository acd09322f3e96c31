/**
 * The stored records of limits. `limit-options.ts` has limits as users write them.
 *
 * A limit has a name and a number (`count`). It may apply separately to each *key*, such as a
 * tenant. Each task carries its limits in its spec ({@link LimitRecord}), and the store has the
 * current settings of each name ({@link LimitSettings}). A task counts against a limit by holding a
 * *permit*: a numbered entry in the store, of which there are at most `count` for each key.
 *
 * Tables such as `PERMIT` list the fields that are checked when a record is read; `RecordOf`
 * derives the type from them, and `?` marks an optional field. A *fence* is the revision at which a
 * worker took a task.
 */
import type { DeclaredHistory } from "./declarations.ts";
import type { Kinds, RecordOf } from "./record-members.ts";

/**
 * The kind of a limit, which determines how long a task holds its permit:
 *
 * - `running`: while its handler runs;
 * - `unfinished`: from its first start until it has ended;
 * - `starts`: for the limit's period from each start, however long the task runs;
 * - `ready`: no permit; the number is how many tasks a key starts in a row in the round-robin.
 */
export type LimitKind = "running" | "unfinished" | "starts" | "ready";

/** Every {@link LimitKind}. */
export const LIMIT_KINDS: readonly LimitKind[] = ["running", "unfinished", "starts", "ready"];

/** Whether tasks hold permits of this limit until they give them back. */
export function hasHolders({ kind }: Pick<LimitRecord, "kind">): boolean {
  return kind === "running" || kind === "unfinished";
}

/** The field types that the tables below can name. */
export interface LimitKinds extends Kinds {
  readonly limitKind: LimitKind;
  readonly count: number;
  readonly perMs: number;
  readonly cost: number;
  readonly numbersByKey: Readonly<Record<string, LimitNumber>>;
  readonly pausesByKey: Readonly<Record<string, LimitPause>>;
}

/** The fields of {@link LimitNumber}. */
export const LIMIT_NUMBER = { count: "count", perMs: "perMs?" } as const;

/** The number of a limit, and for `starts` its period. */
export interface LimitNumber extends RecordOf<typeof LIMIT_NUMBER, LimitKinds> {}

/** The fields of {@link LimitRecord}, besides its number. */
export const LIMIT_RECORD = {
  name: "taskName",
  /** Tasks with the same name and key count together; absent: all with the name. */
  key: "id?",
  kind: "limitKind",
  /** For a budget, a rate limit with costs: how much one start of this task counts. */
  cost: "cost?",
} as const;

/** A limit of one task, as in its spec. Its number applies unless one is stored for the name. */
export interface LimitRecord extends LimitNumber, RecordOf<typeof LIMIT_RECORD, LimitKinds> {}

/** The checked fields of {@link LimitSettings}, besides its number. */
export const LIMIT_SETTINGS = {
  kind: "limitKind",
  /** Numbers that replace it for single keys. */
  keys: "numbersByKey?",
  /** Pauses, for single keys or under `""` for all. */
  paused: "pausesByKey?",
} as const;

/** `limit/{name}`: the current settings of a limit. */
export interface LimitSettings extends LimitNumber, RecordOf<typeof LIMIT_SETTINGS, LimitKinds> {
  /** Tasks use it with keys, so it applies to each key. */
  readonly keyed?: true;
  /** For `starts`: the limit is a budget, which counts costs instead of starts. */
  readonly budget?: true;
  /** The last stored definition from code, and those that it replaced. */
  readonly declared?: DeclaredHistory;
  /** The number was set by hand, and kept when a definition came back, which may have it too. */
  readonly kept?: true;
}

/** The number for one key of a limit. A key may be any word, such as `constructor`. */
export function numberFor(settings: LimitSettings, key = ""): LimitNumber {
  const { keys } = settings;
  return (keys && Object.hasOwn(keys, key) && keys[key]) || settings;
}

/** The checked fields of {@link LimitPause}. */
export const LIMIT_PAUSE = { at: "number", until: "number?" } as const;

/** A pause, in which no task starts. Without `until`, it lasts until the limit is resumed. */
export interface LimitPause extends RecordOf<typeof LIMIT_PAUSE> {
  readonly reason?: string;
  readonly by?: string;
}

/** The checked fields of {@link PermitRecord}. */
export const PERMIT = {
  /**
   * Only in a *zombie marker*, which has the form of a permit and says that a handler has outlasted
   * its attempt. If that handler is a step's: the top-level task above it.
   */
  root: "id?",
  /** The task that holds it; absent: the worker keeps it for any of its tasks. */
  id: "id?",
  /** The worker that took the task; empty if the permit has a {@link HoldRecord}. */
  worker: "text",
  /** Except for `starts`: the number of the batch in which that worker took the task. */
  hand: "number?",
  /** The fence of the attempt, if the permit was later rewritten in another record version. */
  fence: "number?",
  /** For `starts`: the latest time at which the task starts. The permit counts for `perMs`. */
  at: "number?",
  perMs: "number?",
} as const;

/** `permit/{name}/{key}#{number}`: one permit of a limit, and who holds it. */
export interface PermitRecord extends RecordOf<typeof PERMIT> {
  /** For `running`: the holder is an idle task, which gives the permit back if others wait. */
  readonly preempt?: true;
}

/** The fields of {@link HoldRecord}. */
export const HOLD = {
  /** The task that had the permit, and the permit's key. */
  id: "id",
  permit: "text",
  /** The lowest fence of a call that was made under the permit. */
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
