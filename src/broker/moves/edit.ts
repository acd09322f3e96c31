import { isDeepStrictEqual } from "node:util";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shortened } from "../../base/text/printable.ts";
import { type Instant, instantMs } from "../../base/time/date.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { requireBoolean, requireKnownKeys, requireText, shown } from "../../base/values/options.ts";
import type { Part } from "../../store/part.ts";
import { requireWaiting } from "../../task/change.ts";
import type { ActionOptions } from "../../task/define/action-options.ts";
import type { EditOptions, Reschedule, RetryPlanOptions } from "../../task/define/control.ts";
import { TaskRunningError } from "../../task/failure.ts";
import type { IfRevision } from "../../task/if-revision.ts";
import { requirePriority, requireQueue } from "../../task/keys/names.ts";
import type { LimitRecord } from "../../task/limit-record.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { storedInput } from "../../task/records/canvas-input.ts";
import { currentState } from "../../task/records/current.ts";
import { positionOf } from "../../task/records/position.ts";
import type { SpecRecord, StateRecord } from "../../task/records/records.ts";
import { type Tagged, tagsAfter } from "../../task/tags.ts";
import type { RetryChoice } from "../retry/decision.ts";
import { whoAndWhy } from "./cancel.ts";
import { withInputSince, withOwnLimits } from "./inherit-permits.ts";
import { move } from "./move.ts";
import { waitingState } from "./next-state.ts";

/** The new queue and priority of a waiting task; fields left out stay. */
export interface MoveOptions {
  readonly queue?: string;
  readonly priority?: number;
}

/** The new input of a task, and what depends on it. */
export interface NewInput {
  readonly value: unknown;
  /** All limits of the task. Default: they stay. */
  readonly limits?: readonly LimitRecord[] | undefined;
  /** Tags to add. */
  readonly tagged?: Tagged | undefined;
  /** Default: unknown until a worker computes it. */
  readonly agent?: string | undefined;
  /** As in the spec: a worker has to complete the limits. */
  readonly byName?: readonly string[];
}

/** Changes to a waiting task. */
export interface Edit extends MoveOptions, IfRevision, RetryChoice {
  readonly author?: ActionOptions;
  readonly input?: NewInput;
  /** When the task becomes ready, in milliseconds since the epoch; a past time means now. */
  readonly dueAt?: number;
  /** Whether that was given as a date, not as a delay. */
  readonly dated?: boolean;
  /** For a retry: its part will not be committed, so nothing is removed for it. */
  readonly dryRun?: boolean;
}

const OPTIONS = ["input", "queue", "priority", "in", "at", "ifRevision", "by", "reason"];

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
    author: whoAndWhy(given),
    ...(queue === undefined ? undefined : { queue: requireQueue(queue) }),
    ...(priority === undefined ? undefined : { priority: requirePriority(priority) }),
    ...(input === undefined ? undefined : { input: { value: input } }),
    ...(ifRevision === undefined ? undefined : { ifRevision }),
    ...(timed ? resolveReschedule({ in: delay, at } as Reschedule, now) : undefined),
  };
}

/** What an edit or a retry changes, in words and without the input. */
export function editText({ input, queue, priority, dueAt, from, rerun }: Edit): string | undefined {
  const changes = [
    from !== undefined && `from ${from}`,
    rerun && `rerun ${rerun.join(", ")}`,
    input && "new input",
    queue !== undefined && `queue ${queue}`,
    priority !== undefined && `priority ${priority}`,
    dueAt !== undefined && `due ${new Date(dueAt).toISOString()}`,
  ];
  return shortened(changes.filter(Boolean).join(", "), 300) || undefined;
}

/** Validates the options of a manual retry. */
export function resolveManualRetry(given: RetryPlanOptions, now: number): Edit {
  requireKnownKeys("retry", given, [...OPTIONS, "from", "rerun", "dryRun"]);
  const { from, rerun = [], dryRun = false, ...changes } = given;
  const edit = resolveEdit("retry", changes, now);
  requireBoolean("dryRun", dryRun);
  if (!Array.isArray(rerun)) {
    throw new InvalidOptionsError(`rerun must be a list of step names; got ${shown(rerun)}.`);
  }
  if (edit.input && (from !== undefined || rerun.length > 0)) {
    const option = from === undefined ? "rerun" : "from";
    throw new InvalidOptionsError(
      `A retry with another input starts at the first step. Pass either ${option} or input.`,
    );
  }
  return {
    ...edit,
    dryRun,
    ...(from !== undefined && { from: requireText("from", from, 1_000) }),
    ...(rerun.length > 0 && { rerun: rerun.map((name) => requireText("rerun", name, 1_000)) }),
  };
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
  const spec = withInputSince(task, editedSpec(task.spec, edit));
  const place = { ...positionOf(spec, task.state), ...movedTo(edit) };
  const { calls, kept, ...counts } = current;
  // Permits that the task has kept may belong to another key now, or to the node of its old input.
  const leavesNode = current.accepted && spec.inputSince !== task.spec.inputSince;
  const keeps = kept && !leavesNode && isDeepStrictEqual(spec.limits, task.spec.limits);
  const rest = keeps ? { ...counts, kept } : counts;
  if (calls && edit.dueAt === undefined && edit.input === undefined) {
    return move(task, waitingState({ ...current, ...place }, current.dueAt, at, true), { spec });
  }
  // Another input may need another agent.
  const waits: StateRecord = calls ? { ...rest, state: "pending" } : rest;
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
  const { limits: before = [], requestRevision: _outdated, ...unlimited } = withOwnLimits(spec);
  const { value, limits = before, agent, byName } = input;
  return {
    ...specWith(unlimited, storedInput(spec, value)),
    ...(limits.length > 0 && { limits }),
    ...(agent !== undefined && { agent }),
    ...(byName && { byName }),
    ...(input.tagged && tagsAfter(spec, input.tagged)),
  };
}

/** The spec with another input, its fields in their usual order. */
export function specWith(spec: SpecRecord, input: unknown): SpecRecord {
  if (spec.agent !== undefined && isDeepStrictEqual(input, spec.input)) return spec;
  // Another input may need another agent.
  const { id, name, queue, priority, input: _before, agent: _unknown, ...rest } = spec;
  return { id, name, queue, priority, ...(input === undefined ? undefined : { input }), ...rest };
}

/** The fields that are defined. */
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
  requireKnownKeys("reschedule", times, ["in", "at"]);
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
