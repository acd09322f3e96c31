/**
 * Defines {@link TaskView}, the object that users get for a task, and builds it from the task's
 * records. Encrypted data that this process could not decode is shown as the text `"encrypted"`.
 */

import { ENCRYPTED, isEnvelope, shownPayload } from "../../base/values/envelope.ts";
import type { Revision } from "../../store/store.ts";
import { shownFailure, type TaskFailure } from "../failure.ts";
import { keyText } from "../keys/key-text.ts";
import type { AgentChoice } from "../keys/names.ts";
import {
  currentState,
  deadlineOf,
  generationOf,
  hookOfEnd,
  isUndoing,
  loopRound,
  snoozesOf,
  waitOf,
  waitsForFix,
} from "../records/current.ts";
import type {
  AttemptOutcome,
  AttemptRecord,
  CancelDetails,
  FailReason,
  LateExit,
  LateResult,
  MapsProgress,
  ProgressRecord,
} from "../records/entry-records.ts";
import { resultForCaller } from "../records/lost-getters.ts";
import type { ResolvedRecord, SpecRecord, TaskSettings } from "../records/records.ts";
import { isFinal, type TaskState } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";
import { withLateExit } from "../stopped-program.ts";
import { type SummedRecords, summaryOf } from "./summary.ts";
import { agentRunning, nodeFieldsOf } from "./task-agent.ts";

/** Settings that a task and a schedule's tasks have in common. */
export interface SettingsView {
  /** `"idle"`: runs only on a host that has room, after all other tasks. */
  readonly when: "always" | "idle";
  /** Whether it can be stopped while it runs, when its host has no room any more. */
  readonly preempt: boolean;
  /** Set if only a manual retry starts it again once it has begun. */
  readonly atMostOnce?: true;
  /** Set if it runs even if its node is drained. */
  readonly whileDrained?: true;
  readonly headers: Readonly<Record<string, string>>;
  /** Its tags; a step also has those of its workflow. */
  readonly tags: readonly string[];
  /** The field of its input by which lists show it, such as `name` for a job of `etask/bullmq`. */
  readonly labelField?: string;
}

/** Fills in the defaults. */
export function settingsView(settings: TaskSettings): SettingsView {
  const { when = "always", preempt = false, headers = {}, tags = [] } = settings;
  return {
    when,
    preempt,
    ...(settings.atMostOnce && { atMostOnce: true }),
    ...(settings.whileDrained && { whileDrained: true }),
    headers,
    tags,
    ...(settings.labelField !== undefined && { labelField: settings.labelField }),
  };
}

/** A task with its state, settings and attempts, as of one moment. */
export interface TaskView<Progress = unknown> extends SettingsView {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly priority: number;
  readonly state: TaskState;
  /** Attempts begun, not counting those given back or snoozed. */
  readonly attempt: number;
  /** 1, plus the number of retries by hand after it had ended. */
  readonly generation: number;
  /** 1, plus the number of times that it has started over with `again`; absent: 1. */
  readonly round?: number;
  /** It has failed or was cancelled, and ends once its steps are undone. */
  readonly undoing?: true;
  /** How often its handler snoozed it. Sleeps and pauses do not count. */
  readonly snoozed: number;
  /** The steps that it waits for, asleep or awake; or the reason of its snooze, if it has one. */
  readonly waitsFor: string | undefined;
  /** It is in progress, and waits for the step in `waitsFor`. */
  readonly asleep?: true;
  /** Like `asleep`, but its handler stays in memory, so its state is `running`. It uses no slot. */
  readonly awake?: true;
  /** Its replay has failed, so it waits for a fix of its code. Its state is `scheduled`. */
  readonly paused?: true;
  /** A failure has stopped its `ctx.map`, and it waits only for the tasks that had started. */
  readonly stopping?: true;
  /** The last attempts, at most 21, in order. */
  readonly attempts: readonly AttemptView[];
  readonly input: unknown;
  /** This process cannot decode some of its data, and shows the text `"encrypted"` instead. */
  readonly encrypted?: true;
  /**
   * The last reported progress. If the handler reports none, it is the share of the task's steps
   * that is done. A task that succeeded is at 100, with the last detail.
   */
  readonly progress: ProgressView<Progress> | undefined;
  /** The worker that runs it, or ran the last attempt. */
  readonly worker: string | undefined;
  /** The agent that has it, or had it last; may be missing for the first second of a call. */
  readonly agent?: string | undefined;
  /** The node that it is meant for, runs on, or has ended on. */
  readonly node?: string | undefined;
  /** Set while it waits for a node to be up or have room: its name, or the labels that it needs. */
  readonly waitsForNode?: AgentChoice | undefined;
  /** The return value of the handler, if the task succeeded. */
  readonly result: unknown;
  /** What its handler, or its method at an agent, returned after the task had already ended. */
  readonly lateResult?: { readonly agent?: string; readonly result?: unknown };
  /** Set if a person has given the result, with `app.tasks.resolve`. */
  readonly resolved?: ResolvedView;
  /** Why it failed, or why the last attempt did. */
  readonly error: TaskFailure | undefined;
  /** The category of the failure, if the task failed. */
  readonly reason: FailReason | undefined;
  /** Its cancellation; present even if the handler has not stopped yet. */
  readonly cancel: CancelView | undefined;
  /** The id of the task that it is a step of. */
  readonly parent: string | undefined;
  /** The id of the task that runs `onFailed` for its failure. */
  readonly hook?: string;
  /** If it runs an `onFailed`: the id of the task that has failed. */
  readonly hookOf?: string;
  /** The schedule that created it, and for which instant. */
  readonly schedule: { readonly name: string; readonly tick: Date } | undefined;
  /** Its `unique` key, which it holds while it waits or runs. */
  readonly unique: string | undefined;
  /** The id of the task that its call cancelled, with `unique.replace`. */
  readonly replaces: string | undefined;
  /** The key for which no other task is created before `until`. */
  readonly throttle: { readonly key: string; readonly until: Date } | undefined;
  /** Its debounce key. Calls with this key postpone the waiting task, but not past `latestAt`. */
  readonly debounce: { readonly key: string; readonly latestAt: Date } | undefined;
  /** Set if its input is a list of items. The `key` of its items is gone after a manual retry. */
  readonly collected?: { readonly key: string | undefined } | undefined;
  readonly createdAt: Date;
  /** When a worker last took it. */
  readonly startedAt: Date | undefined;
  /** Its first start, if that was before `startedAt`. */
  readonly firstStartedAt?: Date;
  readonly finishedAt: Date | undefined;
  /** When it starts or continues, if it waits for a time. */
  readonly dueAt: Date | undefined;
  /** When it expires if it has not started. */
  readonly expiresAt: Date | undefined;
  /** When it fails if it has not ended. */
  readonly deadlineAt: Date | undefined;
  /** The revision of the newest change that this view shows. */
  readonly revision: Revision;
}

/** The progress of a task. */
export interface ProgressView<Progress = unknown> {
  readonly percent: number;
  /** As the handler reported it, without validation. */
  readonly detail: Progress | undefined;
  /** When it was reported, or when the task succeeded. */
  readonly at: Date;
}

/** One attempt at a task. */
export interface AttemptView {
  readonly attempt: number;
  readonly worker: string;
  /** The version of the code that ran, if its worker had a `release`. */
  readonly release?: string;
  readonly agent?: string | undefined;
  readonly startedAt: Date;
  /** Absent while it runs. */
  readonly endedAt: Date | undefined;
  /** When the pause before the next one was to end. */
  readonly retryAt?: Date | undefined;
  readonly outcome: AttemptOutcome | "running";
  readonly error: TaskFailure | undefined;
}

/** The cancellation of a task. */
export interface CancelView {
  readonly reason: string | undefined;
  readonly by: string | undefined;
  readonly at: Date;
  /** Whether the handler did not stop in time and was abandoned. */
  readonly forced: boolean;
  /** Set if the task was ended without its undos. Its tree shows those that did not run. */
  readonly undo?: false;
}

/** Who has resolved a task or a step, when and why. */
export interface ResolvedView {
  readonly at: Date;
  readonly by?: string;
  readonly reason?: string;
}

/** The field `resolved` of a view, if the record has one. */
export function resolvedOf(record: {
  readonly resolved?: ResolvedRecord;
}): Pick<TaskView, "resolved"> {
  const { resolved } = record;
  return resolved ? { resolved: { ...resolved, at: new Date(resolved.at) } } : {};
}

/** The records of one task, where they exist, and the newest of their revisions. */
export interface ViewedRecords extends SummedRecords {
  readonly attempts?: readonly AttemptRecord[];
  readonly revision: Revision;
}

/** Builds the view of a task from its records. */
export function viewOf({ spec, state, progress, cancel, ...rest }: ViewedRecords): TaskView {
  const current = currentState(spec, state);
  const { waitsFor, until, steps } = summaryOf({ spec, state, progress, cancel });
  // While a step waits for its next try, that step's error is the one to show.
  const error = current.asleep?.failing?.error ?? current.error;
  const isUnsuccessful = current.state === "failed" || current.state === "cancelled";
  // A late exit says how a stopped program ended, if that was only known after its attempt.
  const isExitOfLastAttempt = isUnsuccessful && progress?.lateExit?.attempt === current.attempt;
  const lateExit = isExitOfLastAttempt ? progress?.lateExit : undefined;
  const firstAt = Math.min(current.firstAt ?? Infinity, rest.attempts?.[0]?.startedAt ?? Infinity);
  const hook = hookOfEnd(current);
  const payloads = [spec.input, current.result, progress?.detail, error?.encoded];
  return {
    id: spec.id,
    name: spec.name,
    queue: current.queue ?? spec.queue,
    priority: current.priority ?? spec.priority,
    state: current.state,
    ...settingsView(spec),
    attempt: current.attempt,
    generation: generationOf(current),
    ...(loopRound(spec) > 1 && { round: loopRound(spec) }),
    ...(isUndoing(current) && !isFinal(current.state) && { undoing: true as const }),
    snoozed: snoozesOf(current),
    waitsFor,
    ...(waitOf(current) === "steps" && { asleep: true as const }),
    ...(steps && current.state === "running" && { awake: true as const }),
    ...(waitsForFix(current) && { paused: true as const }),
    ...(steps?.stopping && { stopping: true as const }),
    attempts: attemptViews(rest.attempts ?? [], current, lateExit),
    input: shownPayload(spec.input),
    ...(payloads.some(isEnvelope) && { encrypted: true as const }),
    progress: progressView(progress, current),
    worker: current.worker,
    agent: agentRunning({ spec, state, progress }) ?? current.agent,
    ...nodeFieldsOf({ spec, state, progress }),
    result: resultForCaller(shownPayload(current.result), current.getters),
    ...resolvedOf(current),
    ...(progress?.late && { lateResult: lateView(progress.late) }),
    error: shownError(error, current.state, lateExit),
    reason: current.reason,
    cancel: cancelView(current.cancel ?? cancel ?? spec.ending?.cancel),
    parent: spec.parent?.id,
    ...(hook && { hook }),
    ...(spec.hookOf && { hookOf: spec.hookOf.id }),
    schedule: spec.schedule && { name: spec.schedule.name, tick: new Date(spec.schedule.tick) },
    ...claimViews(spec),
    createdAt: new Date(spec.createdAt),
    // A task that no agent has accepted was taken, but has not begun.
    startedAt: current.refused && current.attempt === 0 ? undefined : dateOf(current.takenAt),
    ...(firstAt < (current.takenAt ?? Infinity) && { firstStartedAt: new Date(firstAt) }),
    finishedAt: isFinal(current.state) ? dateOf(current.at) : undefined,
    dueAt: dateOf(until),
    expiresAt: dateOf(spec.expiresAt),
    deadlineAt: dateOf(deadlineOf(spec, current)),
    revision: rest.revision,
  };
}

function lateView(late: LateResult): LateResult {
  return isEnvelope(late.result) ? { ...late, result: ENCRYPTED } : late;
}

/** The fields for `unique`, `throttle` and `debounce`, with the keys as users gave them. */
function claimViews({ unique, replace, throttle, debounce: claim, collected }: SpecRecord) {
  const debounce = collected ? undefined : claim;
  return {
    unique: keyText(unique ?? replace?.key),
    replaces: replace?.of,
    throttle: throttle && { key: keyText(throttle.key), until: new Date(throttle.until) },
    debounce: debounce && { key: keyText(debounce.key), latestAt: new Date(debounce.latestAt) },
    ...(collected && { collected: { key: keyText(claim?.key) } }),
  };
}

/** The error of an attempt, with the exit of a program that has outlasted it. */
function shownError(
  error: TaskFailure | undefined,
  outcome: AttemptOutcome | TaskState,
  late: LateExit | undefined,
): TaskFailure | undefined {
  const own = shownFailure(error);
  return late?.error ? withLateExit(own, outcome, late.error) : own;
}

/**
 * The views of all attempts. Earlier attempts have records of their own. The running attempt, or
 * the one that ended the task, has none, so its view is built from the state.
 */
function attemptViews(
  earlier: readonly AttemptRecord[],
  state: StateRecord,
  exitOfLast: LateExit | undefined,
): AttemptView[] {
  const views = earlier.map(
    ({ startedAt, endedAt, retryAt, error, lateExit, ...attempt }): AttemptView => ({
      ...attempt,
      startedAt: new Date(startedAt),
      endedAt: new Date(endedAt),
      ...(retryAt !== undefined && { retryAt: new Date(retryAt) }),
      error: shownError(error, attempt.outcome, lateExit),
    }),
  );
  const outcome = lastOutcome(state);
  const { attempt, worker, agent, takenAt } = state;
  const isRecorded = views.at(-1)?.attempt === attempt;
  // A task that waits has no outcome here: its last attempt is recorded, or was given back.
  if (!outcome || isRecorded || attempt === 0) return views;
  if (worker === undefined || takenAt === undefined) return views;
  const running = outcome === "running";
  const endedAt = running ? undefined : new Date(state.at);
  const error = running ? undefined : shownError(state.error, outcome, exitOfLast);
  const startedAt = new Date(state.attemptAt || takenAt);
  const release = state.release && { release: state.release };
  return [...views, { attempt, worker, ...release, agent, startedAt, endedAt, outcome, error }];
}

function lastOutcome({ state, reason }: StateRecord): AttemptView["outcome"] | undefined {
  if (state === "running" || state === "succeeded" || state === "cancelled") return state;
  if (state !== "failed") return undefined;
  return reason === "timeout" || reason === "worker-lost" ? reason : "failed";
}

function cancelView(cancel: CancelDetails | undefined): CancelView | undefined {
  if (!cancel) return undefined;
  const { reason, by, at, forced = false, undo } = cancel;
  return { reason, by, at: new Date(at), forced, ...(undo === false && { undo }) };
}

function progressView(
  progress: ProgressRecord | undefined,
  { state, at }: StateRecord,
): ProgressView | undefined {
  const detail = shownPayload(progress?.detail);
  if (state === "succeeded") return { percent: 100, detail, at: new Date(at) };
  if (!progress || progress.silent) return undefined;
  const percent = progress.bySteps ? Math.round(progress.percent) : progress.percent;
  const view = { percent, detail, at: new Date(progress.at) };
  if (!progress.bySteps) return view;
  return Object.defineProperty(view, ESTIMATE, { value: { maps: progress.maps } });
}

/** The key of a mark that users' programs and JSON do not see. Copies of a view lack it. */
const ESTIMATE = Symbol("estimate");

/** Defined if the percentage was computed from steps, and not reported by the handler. */
export function estimateIn(
  view: ProgressView | undefined,
): { readonly maps: MapsProgress | undefined } | undefined {
  return view && Reflect.get(view, ESTIMATE);
}

/** A time that may be absent, as a date. */
export function dateOf(ms: number | undefined): Date | undefined {
  return ms === undefined ? undefined : new Date(ms);
}
