/**
 * Answers questions about a task's stored state: what it waits for, whether it has begun, and which
 * run this is. Other code asks here instead of interpreting the counters (`counts.ts`).
 *
 * For example, take a task that has failed twice and was retried by hand. Since then it has killed
 * one worker and snoozed once, and it now runs. Its counters are `{ attempt: 4, spent: 2, lost: 1,
 * snoozed: 1 }`. So `countedAttempts` is 4 - 2 - 1 = 1, and `outcomesOf` adds the snooze and is 2.
 */
import { isOutcomeUnknown } from "../failure.ts";
import { NEVER_TAKEN, toPending, toScheduled } from "./next-state.ts";
import type { Counts, ReadyRecord, SpecRecord } from "./records.ts";
import type { StateRecord } from "./state-record.ts";

/** A task's state; without a state record the task waits as its spec says. */
export function currentState(spec: SpecRecord, state: StateRecord | undefined): StateRecord {
  if (state) return state;
  const { createdAt: at, dueAt } = spec;
  if (dueAt === undefined) return toPending(NEVER_TAKEN, at);
  return toScheduled(NEVER_TAKEN, at, { dueAt });
}

// What does it wait for?

/**
 * `"steps"`: it is *asleep* until a step ends, be that a task, a signal or a timer. `"tasks"`: it
 * is *deferred* until other tasks have ended, such as the children of its previous run.
 */
export type Wait = "worker" | "time" | "steps" | "agent" | "tasks";

/** What a task waits for; `undefined` if it runs or has ended. */
export function waitOf(state: StateRecord): Wait | undefined {
  if (state.state === "pending") return "worker";
  if (state.state !== "scheduled") return undefined;
  if (state.deferred) return "tasks";
  if (state.asleep) return "steps";
  return state.calls === undefined ? "time" : "agent";
}

/**
 * Why etask itself has postponed a task:
 *
 * - `code`: the replay of a workflow has thrown, or did not match its recorded steps;
 * - `key`: a process could not decode the task;
 * - `release`: its input was refused during a deploy;
 * - `worker`: its worker could not start it.
 */
export type PauseCause = "code" | "key" | "release" | "worker";

/**
 * How each cause is stored in `waitsFor`. These values are part of the format, and never change. A
 * snooze may have the same reason, but has no `pausedAt`.
 */
export const PAUSE_MARKERS: Readonly<Record<PauseCause, string>> = {
  code: "a fix of its code",
  key: "the key to its data",
  release: "a release that accepts its input",
  worker: "a worker that can start it",
};

const PAUSE_CAUSES = Object.keys(PAUSE_MARKERS) as PauseCause[];

/** Why etask has put off a task that waits; `undefined` for any other wait. */
export function pauseCauseOf(state: StateRecord | undefined): PauseCause | undefined {
  if (state?.pausedAt === undefined) return undefined;
  if (state.state !== "scheduled" && state.state !== "pending") return undefined;
  return PAUSE_CAUSES.find((cause) => PAUSE_MARKERS[cause] === state.waitsFor);
}

/** Whether a workflow is paused, and waits for the time of its next replay. */
export function waitsForFix(state: StateRecord | undefined): boolean {
  return state?.state === "scheduled" && pauseCauseOf(state) === "code";
}

/** Whether a task is deferred: its new run waits until the tasks of earlier runs have ended. */
export function isDeferred(state: StateRecord | undefined): boolean {
  return state !== undefined && waitOf(state) === "tasks";
}

/**
 * The time at which a waiting task continues by itself. Returns `undefined` if it waits only for an
 * event: every scheduled state has a `dueAt`, but then that is just the Beat's next check.
 */
export function continuesAt(state: StateRecord): number | undefined {
  if (state.calls) return undefined;
  const { asleep, deferred, dueAt } = state;
  // A reschedule can hold a sleeping workflow back, but does not shorten its step's wait.
  if (asleep) return asleep.until === undefined ? undefined : Math.max(asleep.until, dueAt ?? 0);
  const isOnlyCheck = deferred && deferred.checkAt === dueAt;
  return isOnlyCheck ? deferred.dueAt : dueAt;
}

/**
 * The due time that `at`, `in` or a reschedule has given a task that has not begun since. A
 * backoff, a snooze, a sleep, a debounce and the jitter of a schedule are no such time.
 */
export function chosenDueAt(spec: SpecRecord, state: StateRecord): number | undefined {
  if (state.state !== "scheduled" || state.calls) return undefined;
  const dueAt = state.asleep ? state.dueAt : continuesAt(state);
  if (dueAt === state.rescheduledTo) return dueAt;
  // A retry drops `debounce` and `dueAt` from the spec, so the time that it gives counts.
  const isComputed = spec.debounce || (spec.schedule && spec.dueAt !== undefined);
  return state.takenAt === undefined && !isComputed ? dueAt : undefined;
}

/**
 * When a task fails if it has not ended. A deferred run has no deadline yet, because its total
 * timeout starts after the wait, unless it is the next round of a loop.
 */
export function deadlineOf(spec: SpecRecord, state: StateRecord): number | undefined {
  return isDeferred(state) && !state.deferred?.loop ? undefined : spec.deadlineAt;
}

/** Whether the task has snoozed, slept or started over since it was enqueued or retried by hand. */
export function hasSnoozedOrSlept({ snoozed = 0 }: Partial<Counts> = {}): boolean {
  return snoozed > 0;
}

/** How often the handler has snoozed the task. Sleeps and new rounds are not counted. */
export function snoozesOf({ snoozed = 0, slept = 0 }: Partial<Counts>): number {
  return snoozed - slept;
}

// Has it begun? There are several tests, because callers differ in which wrong answer is harmful.

/**
 * Whether this run still waits for its first start, as after an enqueue or a manual retry. A
 * failing map cancels such tasks. A task that a worker took and gave back does not count.
 */
export function waitsForFirstStart(state: StateRecord | undefined): boolean {
  if (!state) return true;
  // An undo begins with a new record, which has no `takenAt`.
  if (waitOf(state) === undefined || isUndoing(state)) return false;
  if (state.takenAt === undefined) return true;
  // It was taken, but only to be given back because no agent accepted its call.
  return Boolean(state.refused) && outcomesOf(state) === 0 && !hasSteps(state);
}

/** Whether the handler may have run, in any run of the task. Expiry, debounce and undo ask this. */
export function hasBegun(counts: Partial<Counts>): boolean {
  const { attempt = 0, unbegun = 0, snoozed = 0, steps = 0 } = counts;
  const attemptsWithWork = attempt - unbegun;
  // A snooze or a step shows work that has used no attempt.
  return attemptsWithWork + snoozed + steps > 0;
}

/** Whether an attempt has begun since the last manual retry, which an end may have interrupted. */
export function hasCountedAttempt({ attempt, spent = 0, unbegun = 0 }: Counts): boolean {
  // One attempt may be both written off (`spent`) and without work, so the two are not added up.
  return attempt > spent && attempt > unbegun;
}

/** Whether users see a waiting task as under way. An attempt whose worker died does not count. */
export function looksUnderWay(spec: SpecRecord, counts: Counts): boolean {
  return hasSteps(counts) || snoozesOf(counts) > 0 || loopRound(spec) > 1;
}

/**
 * Whether an agent may have accepted a call of the task. A worker notes accepted calls in the state
 * with the attempt's outcome. If another process ended an attempt, as a rescue, a forced cancel or
 * the total timeout does, that note may be missing, so the answer is yes.
 */
export function mayHaveCalls(state: StateRecord): boolean {
  const { accepted, agent, by: rescuer, lost, spent, cancel, reason } = state;
  const wasTakenAway = rescuer || lost || spent || cancel?.forced || reason === "total-timeout";
  return Boolean(accepted || agent || wasTakenAway);
}

/**
 * Whether an ended task had `atMostOnce`. If the task was enqueued by name or through a
 * declaration, its spec may lack the option. But the worker then wrote `began` to its state.
 */
export function hadAtMostOnce(spec: SpecRecord, end: StateRecord): boolean {
  return Boolean(spec.atMostOnce || end.began) && !hasBegunInLayer(spec, end);
}

/**
 * Whether the state's `began` is there because a layer has asked for it, and not for `atMostOnce`;
 * see `worker/run/at-most-once.ts`.
 */
export function hasBegunInLayer(spec: SpecRecord, { began }: StateRecord): boolean {
  return began !== undefined && spec.ownWorker !== undefined && !spec.atMostOnce;
}

/**
 * Whether a task that ended in the state `end` may have had its effect, which decides whether its
 * replacement starts. `began` says that its handler had begun under `atMostOnce`.
 */
export function mayHaveWorked(end: StateRecord, began: boolean): boolean {
  if (end.state === "succeeded" || isInDoubt(end)) return true;
  const hasIgnoredCancel = Boolean(end.cancel?.forced);
  const wasLostWithWorker = Boolean(end.by);
  return hasIgnoredCancel || (began && wasLostWithWorker);
}

/** Whether a task has failed with unknown effects: its undo is incomplete, or its error says so. */
export function isInDoubt(end: StateRecord): boolean {
  return end.state === "failed" && (isUndoing(end) || isOutcomeUnknown(end.error));
}

/** Whether the task may have records of steps, and tasks that are its steps. */
export function hasSteps<Given extends Partial<Counts>>(
  counts: Given | undefined,
): counts is Given & { readonly steps: 1 } {
  return counts?.steps === 1;
}

/** Whether the task has steps or is a step, also after its end. */
export function isWorkflowOrStep(
  { parent }: Pick<ReadyRecord, "parent">,
  counts?: Partial<Counts>,
): boolean {
  return parent !== undefined || hasSteps(counts);
}

/**
 * The values of `undo` in a workflow's state: a step with an undo has begun, the undos are under
 * way, or they are done. A task that ends with `running` was not fully undone.
 */
export const UNDO = { declared: 1, running: 2, done: 3 } as const;

/** Whether a task that has not ended does nothing but undo its steps. */
export function isUndoing({ undo }: Partial<Counts> = {}): boolean {
  return undo === UNDO.running;
}

// Which run is this?

/** The generation of a state, or the one that wrote a step's record: 1, plus the manual retries. */
export function generationOf(record: Pick<Counts, "generation"> | undefined): number {
  return record?.generation ?? 1;
}

/** 1, plus the number of times that the task has started over. It never falls. */
export function roundOf(record: { readonly round?: number | undefined } | undefined): number {
  return record?.round ?? 1;
}

/** The round of a loop as people count it: from 1, since it was last given an input. */
export function loopRound({ round = 1, firstRound = 1 }: SpecRecord): number {
  // compat(data): a release before 0.5.0 may have reset `round`.
  return round >= firstRound ? round - firstRound + 1 : round;
}

/**
 * The *edition*: a string that identifies one run of a task id. It changes with a manual retry,
 * with `again`, and when the id is reused after a removal.
 */
export function editionOf(spec: SpecRecord | undefined, counts: Counts): string {
  const round = roundOf(spec);
  return `${spec?.createdAt}.${generationOf(counts)}${round > 1 ? `.${round}` : ""}`;
}

/** The attempts that count against the retry policy, including a running one. */
export function countedAttempts({ attempt, lost = 0, spent = 0 }: Counts): number {
  return attempt - lost - spent;
}

/**
 * How many attempts of this generation have had an outcome, including a running one. Snoozes count,
 * and attempts whose worker was lost do not.
 */
export function outcomesOf(counts: Counts): number {
  return countedAttempts(counts) + (counts.snoozed ?? 0);
}

/** Whether no earlier attempt of this generation has had an outcome or recorded a step. */
export function isFirstTry(counts: Counts): boolean {
  return outcomesOf(counts) === 1 && !hasSteps(counts);
}

/** How many lost workers count against the task; see `broker/moves/suspects.ts`. */
export function lossesOf({ lost = 0 }: Partial<Counts> = {}): number {
  return lost;
}

/** The id of the task that runs `onFailed` for this one, while this one is failed or expired. */
export function hookOfEnd(end: StateRecord | undefined): string | undefined {
  return end?.state === "failed" || end?.state === "expired" ? end.hooks?.at(-1) : undefined;
}
