/**
 * A task starts over when its handler returns `again()`, or when an unread signal restarts it. It
 * keeps its id and begins a new round, without the steps of the last one.
 *
 * `startOver` turns `again()` into an outcome. `endWithNextRun` commits such an outcome: one part
 * ends the attempt and requeues the task for its next round.
 */
import { nextTurn } from "../../base/time/clock.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { FinishContext, Outcome } from "../../broker/moves/attempt-outcome.ts";
import { type AttemptEndResult, type EndingCommit, endAttempt } from "../../broker/moves/finish.ts";
import { requeueSequence } from "../../broker/moves/wait-again.ts";
import { nextRunAfterHooks } from "../../broker/retry/forgotten-hooks.ts";
import { nextRun, nextRunWrites, type RunCause } from "../../broker/retry/next-run.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { untilReleased } from "../../task/changes/loop-hold.ts";
import { collectingOf } from "../../task/define/collecting.ts";
import type { Again } from "../../task/define/outcome.ts";
import { takeInput, takeList } from "../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { bytesMaxOf } from "../../task/read/task-payloads.ts";
import { hasSteps, isDeferred, roundOf } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { refuseAsks } from "../../task/steps/open-asks.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/**
 * A fast loop rewrites its task so often that a caller who wants to change it may never succeed.
 * Such a caller writes a *hold* key. In every n-th round, the worker checks for that key and waits
 * until it is gone. That check comes well within the caller's 200 tries.
 */
const ROUNDS_PER_HOLD_CHECK = 16;

/**
 * The outcome when a handler returns `again`. It is a snooze without delay, because the task is
 * requeued and no attempt is used up.
 *
 * @throws like `delay` for a bad input.
 */
export async function startOver(
  task: RegisteredTask,
  run: AttemptRun,
  { input }: Again,
  { store, runtime, resultBytesMax }: AttemptRunDeps & { readonly resultBytesMax: BytesMax },
): Promise<Outcome> {
  const bytesMax = bytesMaxOf(run.spec ?? {}, resultBytesMax);
  const copied = collectingOf(task)
    ? takeList(task, input, bytesMax)
    : takeInput(task, input, bytesMax);
  // If the task has a schema, `takeInput` returns a function that validates the input.
  const again = typeof copied === "function" ? await copied() : copied;
  if (roundOf(run.spec) % ROUNDS_PER_HOLD_CHECK === 0) {
    // The handler has returned, so the wait does not count against its time limits.
    run.stopTimers();
    // With a store in memory, nothing else would let the event loop turn.
    await nextTurn(runtime.clock);
    // A failed read must not fail the round; a later round looks again.
    await untilReleased(store, run.attempt.id, run.signal).catch(() => {});
  }
  return { kind: "snoozed", delayMs: 0, again };
}

/** What a worker needs to begin a new round. */
export interface StartOverDeps extends AttemptRunDeps {
  /** Is told of a task whose next round has to wait for the children of the last one. */
  readonly deferredRuns: { note(id: string): void };
}

/** An attempt that is about to record its outcome. */
export interface EndingAttempt {
  readonly run: AttemptRun;
  readonly attempt: Attempt;
  /** What the commit needs besides the outcome, such as the time and the task's spec. */
  readonly facts: FinishContext;
}

/**
 * Commits the end of an attempt together with the start of its task's next round. Like
 * `endAttempt`, returns `undefined` if the attempt no longer holds its task, and throws the store's
 * errors.
 */
export async function endWithNextRun(
  { store, runtime, giveUp, deferredRuns }: StartOverDeps,
  commit: EndingCommit,
  { run, attempt, facts }: EndingAttempt,
  reason: RunCause,
): Promise<AttemptEndResult | undefined> {
  const { id, state, rewriteRevision, fence } = attempt;
  // The next round waits for the tasks of this one. The journal of the steps knows the
  // direct children, also those that are still being started. If there may be deeper tasks or
  // `onFailed` hooks (`mayLeaveWork`), `nextRunAfterHooks` searches the store for them.
  const hasOpenSteps = hasSteps(state) && !facts.stepsEnded;
  // `rewriteRevision` is set if the attempt has rewritten the state since its take.
  const previous = {
    spec: facts.spec as SpecRecord,
    state,
    stateRevision: rewriteRevision ?? fence,
  };
  const sequence = requeueSequence(attempt, facts.nextSequence());
  const start = { at: facts.at, sequence, hasOpenSteps };
  const next = run.journal?.mayLeaveWork
    ? await untilAnswered(() => nextRunAfterHooks(store, previous, reason, start), runtime, giveUp)
    : nextRun(previous, reason, start);
  const nextRound = { ...next, writes: nextRunWrites(previous, reason, next) };
  const outcome = { kind: "snoozed", delayMs: 0 } as const;
  const ended = await endAttempt(commit, attempt, outcome, { ...facts, startOver: nextRound });
  // The task was lost, or a cancel has replaced the outcome.
  if (ended?.kind !== "snoozed") return ended;
  if (isDeferred(next.state)) deferredRuns.note(id);
  // Senders that still wait for an answer to a signal of the last round get an error. If this write
  // fails, the next attempt repeats it.
  await refuseAsks({ store, runtime }, attempt, run.journal?.openAsks ?? []).catch(() => {});
  return ended;
}
