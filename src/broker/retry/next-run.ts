/**
 * Makes the next run of a task, without any I/O. Every way of running a task again comes here.
 *
 * | cause | steps | total timeout | keys of limits |
 * |---|---|---|---|
 * | `retry` by a person, a resolve or a parent | as decided | new | follow the input |
 * | `again` | none | keeps counting | stay, with their permits |
 * | `restart` for a signal: by its caller, the worker or the Beat | none | new | follow the input |
 *
 * Nothing is deleted for a new run: its spec says which steps are "forgotten" and so run again
 * (`task/steps/forgotten-steps.ts`), and its next attempt removes their records. Attempts and lost
 * workers count afresh, while attempt numbers and the records of earlier attempts go on. If tasks
 * of earlier runs have not ended, the run is "deferred" until they have (`deferral.ts`).
 */

import { isDeepStrictEqual } from "node:util";
import { digestOf } from "../../base/values/digest.ts";
import { del, type Write } from "../../store/part.ts";
import type { TakenInput } from "../../task/define/taken-input.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { unreadKey } from "../../task/keys/signal-keys.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { generationOf, hasSteps, isUndoing, roundOf, UNDO } from "../../task/records/current.ts";
import {
  DEFERRED_CHECK_MS,
  deferredUntil,
  firstStartOf,
  toScheduled,
  waitingState,
} from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import type { Counts, SpecRecord } from "../../task/records/records.ts";
import { countsOf } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { treeStopWrite } from "../../task/steps/over.ts";
import { tagsAfter } from "../../task/tags.ts";
import { positionBeforeUndo, withoutDeadlines } from "../moves/begin-undo.ts";
import type { ChangedTask, NewInput } from "../moves/change-spec.ts";
import { changedSpec, isOtherInput, withoutInheritedPermits } from "../moves/change-spec.ts";
import { untilHookEnded } from "../moves/defer.ts";
import type { Edit } from "../moves/edit.ts";
import { movedTo } from "../moves/edit.ts";

/** Why a task runs again, with the data of that case; see the table above. */
export type RunCause =
  | {
      readonly is: "retry";
      /** What the caller changes, such as the input, the queue or the due time. */
      readonly edit: Edit;
      /** What the retry has decided about the steps, and what a parent sets for its step. */
      readonly spec: Partial<SpecRecord>;
    }
  | { readonly is: "again"; readonly input: TakenInput }
  | {
      readonly is: "restart";
      /** Default: that of `call`. */
      readonly input?: NewInput;
      readonly signalsRead: number;
      /** The spec that the call would have enqueued, if its caller restarts the task. */
      readonly call?: SpecRecord;
    };

/** A task that has ended, or whose running attempt starts it over. */
export interface LastRun extends ChangedTask {
  readonly state: StateRecord;
}

/** What the caller has read from the store and the clock, because this file does no I/O. */
export interface NextRunContext {
  readonly at: number;
  /** The new run's position in the queue. */
  readonly sequence: string;
  /** True if descendant tasks of an earlier run may not have ended. */
  readonly hasOpenSteps: boolean;
  /** The hooks of earlier failures that have not stopped. */
  readonly hooks?: readonly string[];
  /** A task of a forgotten step whose hook has not ended; see `forgotten-hooks.ts`. */
  readonly childWithOpenHook?: string;
  /** The id of the `onFailed` hook that makes the retry, if a hook does. */
  readonly byHook?: string | undefined;
}

/** The records of a new run. */
export interface NextRun {
  readonly spec: SpecRecord;
  readonly state: StateRecord;
}

/** The spec and the state of the next run. */
export function nextRun(task: LastRun, cause: RunCause, context: NextRunContext): NextRun {
  const { at, sequence, hooks = [], byHook } = context;
  const edit = cause.is === "retry" ? cause.edit : {};
  const call = cause.is === "restart" ? cause.call : undefined;
  const wantedAt = edit.dueAt ?? call?.dueAt ?? at;
  const retriedBy = byHook !== undefined && hasSteps(task.state) && { byHook };
  const spec = { ...nextSpec(task, cause, Math.max(wantedAt, at)), ...retriedBy };
  const counts = nextCounts(task, cause, spec);
  const position = {
    ...(call
      ? positionOf(call, undefined)
      : { ...positionBeforeUndo(task.spec, task.state), sequence }),
    ...movedTo(edit),
  };
  const dueAt = wantedAt > at ? wantedAt : undefined;
  const waitsFor = awaitedBy(context);
  if (waitsFor === undefined) {
    // `dated`: the due time was given as a date, not as a delay.
    const dated = edit.dated ?? call?.dated === 1;
    return { spec, state: waitingState(counts, at, { dueAt, dated }, position) };
  }
  const state = toScheduled(counts, at, {
    ...position,
    waitsFor,
    hooks: hooks.length > 0 ? hooks : undefined,
    ...deferredUntil(dueAt, at + DEFERRED_CHECK_MS, cause.is === "again"),
  });
  return { spec, state };
}

/** What the run waits for, in words; `undefined` if it is not deferred. */
function awaitedBy(context: NextRunContext): string | undefined {
  const { hasOpenSteps, hooks = [], childWithOpenHook } = context;
  if (hasOpenSteps) return "its earlier steps to stop";
  if (hooks.length > 0) return "an onFailed hook to stop";
  return childWithOpenHook === undefined ? undefined : untilHookEnded(childWithOpenHook);
}

/**
 * The writes that the commit of a new run needs besides its spec, its state and their index
 * entries: it deletes keys that the last run has left. It also maintains the key `over/{id}`, which
 * keeps workers from taking the old child tasks: a deferred run writes that key, and an ended
 * workflow that can start at once deletes it.
 */
export function nextRunWrites(task: LastRun, cause: RunCause, { spec, state }: NextRun): Write[] {
  const { id } = spec;
  const hasEnded = isFinal(task.state.state);
  const staleKeys = [
    // A cancel that came too late for the last run does not affect this one.
    ...(hasEnded ? [taskKey(id, "cancel")] : []),
    ...(hasEnded && hasSteps(state) && !state.deferred ? [treeStopKey(id)] : []),
    ...(cause.is === "restart" ? [taskKey(id, "progress"), unreadKey(id)] : []),
  ];
  return [...(state.deferred ? [treeStopWrite(id, state.at)] : []), ...staleKeys.map(del)];
}

/** The spec of the new run, which becomes ready at `readyAt`. */
function nextSpec(task: LastRun, cause: RunCause, readyAt: number): SpecRecord {
  if (cause.is === "again") return specAfterAgain(task, cause.input);
  if (cause.is === "restart") {
    const { input, signalsRead, call } = cause;
    const spec = call ? asCalled(task.spec, call) : withoutLastRun(task.spec);
    const change = { input, readyAt, startsOver: "restart" } as const;
    return { ...changedSpec({ ...task, spec }, change), signalsRead };
  }
  const { input } = cause.edit;
  const spec = {
    ...changedSpec({ ...task, spec: withoutLastRun(task.spec) }, { input, readyAt }),
    ...cause.spec,
  };
  // After a failed undo, only the undos run again, and no deadline stops them.
  const { ending = task.spec.ending } = cause.spec;
  if (isUndoing(task.state)) return withoutDeadlines({ ...spec, ...(ending && { ending }) });
  if (!beginsAnew(task, cause.edit)) return spec;
  const { signalsRead: _signalsRead, ...withoutSignalCount } = spec;
  return withoutSignalCount;
}

/** `again()` drops `expiresAt`, which limits only the first start, and `signalsAfter`. */
function specAfterAgain(task: LastRun, taken: TakenInput): SpecRecord {
  const { input: value, agent, limits, collected } = taken;
  const { expiresAt: _expiresAt, signalsAfter: _signalsAfter, ...rest } = task.spec;
  // A task that has run as a list of one now stores a list.
  const last = collected ? { ...rest, collected } : rest;
  const input = { value, agent, limits: withCosts(last, limits) };
  // A child that loops remembers a digest of the input that its parent first gave it.
  const origin = last.parent && { origin: last.origin ?? digestOf([last.input]) };
  return { ...changedSpec({ ...task, spec: last }, { input, startsOver: "again" }), ...origin };
}

/** Whether a retry gives a workflow another input, and therefore keeps none of its steps. */
export function beginsAnew({ spec, state }: ChangedTask, { input }: Edit): boolean {
  return hasSteps(state) && isOtherInput(spec, input);
}

/**
 * Drops the fields of a spec that were valid for only one run, such as its deadlines. The task
 * loses its `throttle` and `debounce` keys, but keeps its `unique` key.
 */
function withoutLastRun(spec: SpecRecord): SpecRecord {
  const own = withoutDeadlines(withoutInheritedPermits(spec));
  const { dueAt: _due, ending: _end, byHook: _hook, ...timeless } = own;
  const { throttle: _throttle, debounce: _debounce, requestRevision: _old, ...rest } = timeless;
  return rest;
}

/** For a restart by a caller: the spec of that call, with the task's earlier tags and rounds. */
function asCalled(last: SpecRecord, call: SpecRecord): SpecRecord {
  const { round, firstRound, signalsAfter } = last;
  return {
    ...call,
    ...tagsAfter(last, call),
    ...(round && { round }),
    ...(firstRound && { firstRound }),
    ...(signalsAfter && { signalsAfter }),
  };
}

/**
 * The limits for the next round after `again()`. They keep their keys, but a budget (a rate limit
 * with costs) takes its cost from `computed`, the limits for the new input. Returns `undefined`,
 * for no change, if none were computed or if the limits were given with the enqueue call.
 */
function withCosts({ limits, limitsGiven }: SpecRecord, computed: TakenInput["limits"]) {
  if (!computed || limitsGiven) return undefined;
  return limits?.map((limit) => {
    const { cost } = computed.find(({ name }) => name === limit.name) ?? {};
    return cost === undefined || limit.kind !== "starts" ? limit : { ...limit, cost };
  });
}

/**
 * The counters in the state of the new run. Attempt numbers go on, but `spent` excludes the earlier
 * attempts from the retry policy, so no old failure counts against the new run. `kept` lists the
 * permits that a task holds until it ends; they stay after `again()`, or if the limits are the
 * same. `counts.ts` describes each field.
 */
function nextCounts({ spec, state: last }: LastRun, cause: RunCause, next: SpecRecord): Counts {
  const { logged = 0, steps = 0, accepted = 0, awakeMs = 0, trace, kept } = last;
  // `told` and `toldAt` say which log lines a replay must not write again.
  const { told = 0, toldAt = 0, undo = 0 } = last;
  // An attempt that starts its task over is not used up. It counts as a sleep (`snoozed`, `slept`).
  const hasEnded = isFinal(last.state);
  const attempt = hasEnded ? last.attempt : last.attempt - 1;
  const keepsSteps = roundOf(next) === roundOf(spec);
  const isSameWork = cause.is !== "restart";
  // If undos have run, they are only declared again, unless the new run is to continue them.
  const nextUndo = undo === 0 || isUndoing(last) ? undo : UNDO.declared;
  const keepsPermits =
    kept && (cause.is === "again" || isDeepStrictEqual(next.limits, spec.limits));
  return countsOf({
    attempt,
    spent: attempt,
    logged,
    steps,
    accepted,
    awakeMs,
    ...(hasEnded
      ? { generation: generationOf(last) + 1 }
      : { generation: last.generation ?? 0, snoozed: 1, slept: 1 }),
    ...(keepsSteps && { told, toldAt, undo: nextUndo }),
    ...(isSameWork && (last.attempt > 0 || last.firstAt) && firstStartOf(last)),
    ...(isSameWork && trace !== undefined && { trace }),
    ...(keepsPermits && { kept }),
  });
}
