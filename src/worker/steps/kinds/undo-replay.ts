/**
 * Decides which events the handler gets in the replay before a workflow's undos run (rule 11). An
 * event is the end of a step.
 *
 * Undos are closures that the handler registers, and they may read its variables. So when a
 * workflow has failed or was cancelled, a new attempt replays the handler. It gets all events that
 * it had received before, and then the results of steps that have finished since. It must not get
 * failures that came after the cancel, or a `catch` would run that never ran. The numbered rules
 * are in `worker/steps/engine/README.md`.
 */

import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { isUndoKey, stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, latest, reachedBy, START } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { Engine } from "../engine/step.ts";
import type { StepEvent } from "../engine/step-state.ts";

/** The state of one such replay. `spec.ending` says why and when the workflow was stopped. */
export class UndoReplay {
  /** The keys of the steps that need an undo which the handler has yet to register. */
  readonly #missing: ReadonlySet<string>;
  /** The handler has returned or thrown. Its other branches may still receive results. */
  hasSettled = false;
  readonly #engine: Engine;
  /**
   * The position up to which the records prove that the handler had received all events. Races are
   * no proof, because one may be decided after a cancel.
   */
  readonly #received: Position;

  constructor(engine: Engine, missing: ReadonlySet<string>) {
    this.#engine = engine;
    this.#missing = missing;
    this.#received = [...engine.journal.recordsOf("")]
      .filter(([key]) => !isRaceKey(stepOfRecord(key)))
      .map(([, stored]) => reachedBy(stored))
      .reduce(latest, START);
  }

  /** Whether to wait for the handler's own code. It may hang, so only while an undo is missing. */
  get needsHandler(): boolean {
    return this.#missing.size > 0 && !this.hasSettled;
  }

  /** Whether to deliver an event although no record shows that the handler had received it. */
  delivers(key: string, event: StepEvent): boolean {
    // With `atMostOnce`, the code after the last step may have begun, and must not run twice.
    if (this.#engine.host.spec.atMostOnce) return false;
    // The undo of a race's loser is an event too, unless it ended too late for the handler.
    if (isUndoKey(key)) return !this.hasSettled && !this.#engine.journal.get(key)?.record.afterEnd;
    // No `catch` sees a cancel, or a failure that came after it (rule 8).
    return "value" in event.result || !(this.hasSettled || this.isLate(key, event));
  }

  /**
   * Whether the handler never received this event, because the workflow was stopped first. Its
   * position alone does not tell: after a cancel, the results of running functions are still
   * delivered, while earlier events are skipped (rule 8).
   */
  isLate(key: string, event: StepEvent): boolean {
    if (this.#wasSkipped(key, event)) return true;
    const { position, time } = event;
    const { host, journal } = this.#engine;
    const { reason, cancel, at = time } = host.spec.ending ?? {};
    // If the handler itself threw, it will throw again before it gets to such an event.
    if (reason === "error" || reason === "no-retry") return false;
    const task = journal.tasks.get(key);
    // Clocks may differ, so times decide only about a child's end after which nothing is recorded.
    if (!task || compare(position, this.#received) <= 0) return false;
    const failed = task.first ?? task.failed;
    const isCancelled =
      (task.first ?? task).state?.state === "cancelled" || failed?.spec.ending?.cancel;
    return Boolean(isCancelled) || time > (cancel?.at ?? at);
  }

  /**
   * Whether the cancelled attempt skipped this event. It noted where it met the cancel, and from
   * there on delivered only races and the results of functions.
   */
  #wasSkipped(key: string, { position, result }: StepEvent): boolean {
    const { host, journal } = this.#engine;
    const { cancelled } = journal.passed;
    if (!cancelled || cancelled.generation !== host.spec.ending?.generation) return false;
    const isResult = journal.get(key)?.record.kind === "function" && "value" in result;
    return !isResult && !isRaceKey(key) && compare(position, cancelled.after) > 0;
  }
}
