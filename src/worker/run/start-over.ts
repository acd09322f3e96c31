/**
 * A task starts over when its handler returns `again()`, or a signal restarts it. It keeps its id
 * and begins a new *round*, without the steps of the last one.
 */
import { nextTurn } from "../../base/time/clock.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { FinishFacts, Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Ended, EndingCommit } from "../../broker/moves/finish.ts";
import { endAttempt } from "../../broker/moves/finish.ts";
import { requeueSequence } from "../../broker/moves/wait-again.ts";
import { nextRunAfterHooks } from "../../broker/retry/forgotten-hooks.ts";
import type { Way } from "../../broker/retry/next-run.ts";
import { nextRun, nextRunWrites } from "../../broker/retry/next-run.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { untilReleased } from "../../task/changes/loop-hold.ts";
import type { Again } from "../../task/define/outcome.ts";
import { takeInput } from "../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { bytesMaxOf } from "../../task/read/task-payloads.ts";
import { hasSteps, isDeferred, roundOf } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { refuseAsks } from "../../task/steps/open-asks.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** A fast loop waits for callers that hold it in every n-th round: well within their 200 tries. */
const HOLD_ROUNDS = 16;

/** The outcome when a handler returns `again`. @throws like `delay` for a bad input. */
export async function startOver(
  task: RegisteredTask,
  run: AttemptRun,
  { input }: Again,
  { store, runtime, resultBytesMax }: AttemptRunDeps & { readonly resultBytesMax: BytesMax },
): Promise<Outcome> {
  const taken = takeInput(task, input, bytesMaxOf(run.spec ?? {}, resultBytesMax));
  const again = typeof taken === "function" ? await taken() : taken;
  if (roundOf(run.spec) % HOLD_ROUNDS === 0) {
    // The handler has returned, so the wait does not count against its time limits.
    run.stopTimers();
    // With a store in memory, nothing else would let the event loop turn.
    await nextTurn(runtime.clock);
    // A failed read must not fail the round; a later round looks again.
    await untilReleased(store, run.attempt.id, run.signal).catch(() => {});
  }
  return { kind: "snoozed", delayMs: 0, again };
}

/** What a worker needs to begin a new run. */
export interface StartOverDeps extends AttemptRunDeps {
  readonly deferredRuns: { note(id: string): void };
}

/** An attempt that is about to record its outcome. */
export interface EndingAttempt {
  readonly run: AttemptRun;
  readonly attempt: Attempt;
  readonly facts: FinishFacts;
}

/** Ends an attempt with the next run of its task. Returns and throws like `endAttempt`. */
export async function endWithNextRun(
  { store, runtime, giveUp, deferredRuns }: StartOverDeps,
  commit: EndingCommit,
  { run, attempt, facts }: EndingAttempt,
  way: Way,
): Promise<Ended | undefined> {
  const { id, state, heldAt, fence } = attempt;
  // The journal knows the direct children, also those whose start is still in flight. Deeper tasks
  // are found by the search for hooks, because the next run has forgotten every step.
  const hasOpenSteps = hasSteps(state) && !facts.stepsEnded;
  const last = { spec: facts.spec as SpecRecord, state, stateRevision: heldAt ?? fence };
  const sequence = requeueSequence(attempt, facts.nextSequence());
  const known = { at: facts.at, sequence, hasOpenSteps };
  const next = run.journal?.mayLeaveWork
    ? await untilAnswered(() => nextRunAfterHooks(store, last, way, known), runtime, giveUp)
    : nextRun(last, way, known);
  const startOver = { ...next, writes: nextRunWrites(last, way, next) };
  const outcome = { kind: "snoozed", delayMs: 0 } as const;
  const ended = await endAttempt(commit, attempt, outcome, { ...facts, startOver });
  if (ended?.kind !== "snoozed") return ended;
  if (isDeferred(next.state)) deferredRuns.note(id);
  // After a failure, the next attempt refuses them.
  await refuseAsks({ store, runtime }, attempt, run.journal?.openAsks ?? []).catch(() => {});
  return ended;
}
