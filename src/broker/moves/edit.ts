import { type Instant, instantMs } from "../../base/date.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/duration.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireKnownKeys, requireText, shown } from "../../base/options.ts";
import type { Part } from "../../store/part.ts";
import { requireWaiting } from "../../task/change.ts";
import type { EditOptions, ManualRetryOptions, Reschedule } from "../../task/define/control.ts";
import { TaskRunningError } from "../../task/failure.ts";
import type { IfRevision } from "../../task/if-revision.ts";
import { requirePriority, requireQueue } from "../../task/keys/names.ts";
import type { LimitRecord } from "../../task/limit-record.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { storedInput } from "../../task/records/canvas-input.ts";
import { currentState } from "../../task/records/current.ts";
import { positionOf } from "../../task/records/position.ts";
import type { SpecRecord, StateRecord } from "../../task/records/records.ts";
import { move } from "./move.ts";
import { waitingState } from "./next-state.ts";

/** The new queue and priority of a waiting task; members left out stay. */
export interface MoveOptions {
  readonly queue?: string;
  readonly priority?: number;
}

/** Changes to a waiting task. */
export interface Edit extends MoveOptions, IfRevision {
  /** Its new input. */
  readonly input?: {
    readonly value: unknown;
    /** The limits that depend on the input. Default: they stay. */
    readonly limits?: readonly LimitRecord[] | undefined;
  };
  /** When the task becomes ready, in milliseconds since the epoch; a past time means now. */
  readonly dueAt?: number;
  /** Whether that was given as a date, not as a delay. */
  readonly dated?: boolean;
  /** For a retry: the step from which it runs again. */
  readonly from?: string;
}

const OPTIONS = ["input", "queue", "priority", "in", "at", "ifRevision"];

/**
 * Validates the changes to a task.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function resolveEdit(what: string, given: EditOptions, now: number): Edit {
  requireKnownKeys(what, given, OPTIONS);
  const { input, queue, priority, in: delay, at, ifRevision } = given;
  const timed = delay !== undefined || at !== undefined;
  return {
    ...(queue === undefined ? undefined : { queue: requireQueue(queue) }),
    ...(priority === undefined ? undefined : { priority: requirePriority(priority) }),
    ...(input === undefined ? undefined : { input: { value: input } }),
    ...(ifRevision === undefined ? undefined : { ifRevision }),
    ...(timed ? resolveReschedule({ in: delay, at } as Reschedule, now) : undefined),
  };
}

/** The same for a retry. */
export function resolveManualRetry(given: ManualRetryOptions, now: number): Edit {
  requireKnownKeys("retry", given, [...OPTIONS, "from"]);
  const { from, ...changes } = given;
  const edit = resolveEdit("retry", changes, now);
  if (from === undefined) return edit;
  if (!edit.input) return { ...edit, from: requireText("from", from, 1_000) };
  throw new InvalidOptionsError(
    "A retry with another input starts at the first step. Pass either from or input.",
  );
}

/**
 * Edits a pending or scheduled task, if it is unchanged since it was read.
 *
 * The task keeps its sequence, so among tasks of the new priority the older one still goes first.
 * It gets a state if it had none, so that commits based on earlier reads are refused. Its start and
 * end deadlines stay.
 *
 * @throws TaskRunningError, TaskEndedError when it does not wait, or has done some steps with its
 *   present input.
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it would become ready only after a deadline.
 */
export function editPart(task: StoredTask, edit: Edit, at: number): Part {
  const current = requireWaiting(task);
  if (edit.input !== undefined && current.steps === 1) {
    throw new TaskRunningError(
      `Task ${task.id} has already run steps with its current input, so the input cannot be ` +
        "changed. Cancel it and enqueue a new task; nothing was changed.",
    );
  }
  const spec = editedSpec(task.spec, edit);
  const place = { ...positionOf(spec, task.state), ...movedTo(edit) };
  const { calls, ...rest } = current;
  if (calls && edit.dueAt === undefined && edit.input === undefined) {
    return move(task, waitingState({ ...current, ...place }, current.dueAt, at, true), { spec });
  }
  // Another input may need another agent.
  const waits: StateRecord = calls ? { ...rest, state: "pending" } : current;
  const dueAt = requireInTime(task.spec, dueAfter(waits, edit.dueAt, at), current.attempt);
  const dated = edit.dueAt === undefined || edit.dated;
  return move(task, waitingState({ ...waits, ...place }, dueAt, at, dated), { spec });
}

/**
 * Raises the priority of a waiting task to that of a more urgent call that joins it. `undefined` if
 * the call is not more urgent, or the task runs already.
 */
export function raisedPart(task: StoredTask, priority: number, at: number): Part | undefined {
  const current = currentState(task.spec, task.state);
  const waits = current.state === "pending" || current.state === "scheduled";
  if (!waits || priority <= positionOf(task.spec, task.state).priority) return undefined;
  const dated = current.state === "scheduled" && { dated: 1 };
  return move(task, { ...current, priority, at, ...dated });
}

/** The spec with the input of an edit. */
export function editedSpec(spec: SpecRecord, { input }: Edit): SpecRecord {
  if (input === undefined) return spec;
  const { value, limits } = input;
  return { ...specWith(spec, storedInput(spec, value)), ...(limits && { limits }) };
}

/** The spec with another input, its members in their usual order. */
export function specWith(spec: SpecRecord, input: unknown): SpecRecord {
  // Another input may need another agent.
  const { id, name, queue, priority, input: _before, agent: _unknown, ...rest } = spec;
  return { id, name, queue, priority, ...(input === undefined ? undefined : { input }), ...rest };
}

/** The members that are defined. */
export function movedTo({ queue, priority }: MoveOptions): MoveOptions {
  return {
    ...(queue === undefined ? undefined : { queue }),
    ...(priority === undefined ? undefined : { priority }),
  };
}

/**
 * Converts a new due time to milliseconds since the epoch, and tells whether it is a date.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it is not a time, or more than 10 years
 *   ahead.
 */
export function resolveReschedule(
  given: Reschedule,
  now: number,
): Required<Pick<Edit, "dueAt" | "dated">> {
  if (given === "now") return { dueAt: now, dated: false };
  // Strings have a method `at`.
  const times = typeof given === "object" && given !== null ? given : {};
  const { in: delay, at } = times as { in?: Duration; at?: Instant };
  if ((delay === undefined) === (at === undefined)) {
    const both = delay === undefined ? shown(given) : "both";
    throw new InvalidOptionsError(
      `The start time must be { in: "5m" }, { at: date } or "now"; got ${both}.`,
    );
  }
  if (delay !== undefined) {
    return { dueAt: now + durationMs("in", delay, 0, TEN_YEARS_MS), dated: false };
  }
  const ms = instantMs("at", at as Instant);
  if (ms <= now + TEN_YEARS_MS) return { dueAt: ms, dated: true };
  throw new InvalidOptionsError(
    `at must be at most 10 years from now; got ${new Date(ms).toISOString()}.`,
  );
}

function dueAfter(
  { state, dueAt }: StateRecord,
  wanted: number | undefined,
  now: number,
): number | undefined {
  if (wanted === undefined) return state === "scheduled" ? dueAt : undefined;
  return wanted > now ? wanted : undefined;
}

/** Checks that a task becomes ready before its deadlines; otherwise it could never run. */
function requireInTime(
  { id, expiresAt, deadlineAt }: SpecRecord,
  dueAt: number | undefined,
  attempts: number,
): number | undefined {
  const limits = [attempts === 0 ? expiresAt : undefined, deadlineAt];
  const limit = Math.min(...limits.filter((time) => time !== undefined));
  if (dueAt === undefined || dueAt < limit) return dueAt;
  throw new InvalidOptionsError(
    `Task ${id} would be due at ${new Date(dueAt).toISOString()}, but its deadline is ` +
      `${new Date(limit).toISOString()}. Choose an earlier time; nothing was changed.`,
  );
}
