/**
 * Decides which events the handler gets in the replay before a workflow's undos run (rule 11 of
 * `../engine/README.md`).
 *
 * Undos are closures that the handler registers, and they may read its variables. So when a
 * workflow has failed or was cancelled, a new attempt replays the handler. Suppose that a workflow
 * has received the result of A, runs the steps B and C at once, and is cancelled. Then B succeeds
 * and C fails. The replay delivers:
 * - A, like every event that the handler had received;
 * - B, although it came later, because its undo may need a variable that is set from its result;
 * - not C, because that would run a `catch` which the original call never ran (rule 8).
 */

import { isNonStepKey } from "../../../task/keys/step-keys.ts";
import { isUndoKey, stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, latest, reachedBy, START } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { Engine } from "../engine/step.ts";
import type { StepEvent } from "../engine/step-state.ts";

/** The state of one such replay. */
export class UndoReplay {
  /** The handler has returned or thrown. Its other branches may still receive results. */
  hasSettled = false;
  readonly #engine: Engine;
  /** The keys of the steps that need an undo which the handler has yet to register. */
  readonly #missingUndos: ReadonlySet<string>;
  /**
   * The position up to which the records prove that the handler had received all events. Races are
   * no proof, because one may be decided after a cancel.
   */
  readonly #receivedUntil: Position;

  constructor(engine: Engine, missingUndos: ReadonlySet<string>) {
    this.#engine = engine;
    this.#missingUndos = missingUndos;
    this.#receivedUntil = [...engine.journal.recordsOf("")]
      .filter(([key]) => !isNonStepKey(stepOfRecord(key)))
      .map(([, stored]) => reachedBy(stored))
      .reduce(latest, START);
  }

  /** Whether to wait for the handler's own code. It may hang, so only while an undo is missing. */
  get needsHandler(): boolean {
    return this.#missingUndos.size > 0 && !this.hasSettled;
  }

  /** Whether to deliver an event, such as B or C, that the handler may not have received before. */
  shouldDeliver(key: string, event: StepEvent): boolean {
    const { host, journal } = this.#engine;
    // With `atMostOnce`, the code after the last step may have begun, and must not run twice.
    if (host.spec.atMostOnce) return false;
    // The end of the undo of a race's loser is an event too. `afterEnd`: it came too late for that.
    if (isUndoKey(key)) return !this.hasSettled && !journal.get(key)?.record.afterEnd;
    if ("value" in event.result) return true;
    // A failure is delivered only if the handler has got it before, or would have.
    return !this.hasSettled && !this.isLate(key, event);
  }

  /** Whether the handler never received this event, because the workflow was stopped first. */
  isLate(key: string, event: StepEvent): boolean {
    return this.#wasSkippedAfterCancel(key, event) || this.#isChildEndAfterStop(key, event);
  }

  /**
   * An attempt that is cancelled notes the position of its last event. From there on, it delivers
   * only races and the results of `ctx.step`.
   */
  #wasSkippedAfterCancel(key: string, { position, result }: StepEvent): boolean {
    const { host, journal } = this.#engine;
    const { cancelled } = journal.notes;
    if (!cancelled || cancelled.generation !== host.spec.ending?.generation) return false;
    const isStepResult = journal.get(key)?.record.kind === "function" && "value" in result;
    const isAfterCancel = compare(position, cancelled.after) > 0;
    return isAfterCancel && !isStepResult && !isNonStepKey(key);
  }

  /** A workflow may be stopped while it sleeps. No attempt then notes which children had ended. */
  #isChildEndAfterStop(key: string, { position, time }: StepEvent): boolean {
    const { host, journal } = this.#engine;
    // `ending` says why and when the workflow was stopped.
    const { reason, cancel, at: stoppedAt = time } = host.spec.ending ?? {};
    // If the handler itself threw, it will throw again before it gets to such an event.
    if (reason === "error" || reason === "no-retry") return false;
    const child = journal.tasks.get(key);
    const isKnownAsReceived = compare(position, this.#receivedUntil) <= 0;
    if (!child || isKnownAsReceived) return false;
    // A child whose undos were retried has ended twice, and its `first` end counts.
    const { state } = child.first ?? child;
    const childEnding = (child.first ?? child.failed)?.spec.ending;
    // A cancelled child was presumably cancelled with its workflow.
    if (state?.state === "cancelled" || childEnding?.cancel) return true;
    // Times are the last resort, since the clocks of two processes may differ.
    return time > (cancel?.at ?? stoppedAt);
  }
}
