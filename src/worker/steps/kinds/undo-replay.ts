/**
 * The replay before the undos of a workflow (rule 11). Undos are closures that the handler
 * registers, so it must get all events that it had received, and the results that have arrived
 * since.
 */

import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { isUndoKey, stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, latest, reachedBy, START } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { Engine } from "../engine/step.ts";
import type { StepEvent } from "../engine/step-state.ts";

/** Decides how far that replay goes. */
export class UndoReplay {
  /** The keys of the steps that need an undo which the handler has yet to register. */
  readonly #missing: ReadonlySet<string>;
  /** The handler has returned or thrown. Its other branches may still receive results. */
  hasSettled = false;
  readonly #engine: Engine;
  /** The handler had received all events up to here. A race may be decided after a cancel. */
  readonly #received: Position;

  constructor(engine: Engine, missing: ReadonlySet<string>) {
    this.#engine = engine;
    this.#missing = missing;
    this.#received = [...engine.journal.recordsOf("")]
      .filter(([key]) => !isRaceKey(stepOfRecord(key)))
      .map(([, stored]) => reachedBy(stored))
      .reduce(latest, START);
  }

  /** Whether to wait for the handler's code. Only if needed, because that code may hang. */
  get needsHandler(): boolean {
    return this.#missing.size > 0 && !this.hasSettled;
  }

  /** Whether the handler gets an event of which no record shows that it was delivered. */
  delivers(key: string, event: StepEvent): boolean {
    // The code after its last step must not begin twice.
    if (this.#engine.host.spec.atMostOnce) return false;
    if (isUndoKey(key)) return !this.hasSettled && !this.#engine.journal.get(key)?.record.afterEnd;
    // No `catch` sees a cancel, or a failure that came after it (rule 8).
    return "value" in event.result || !(this.hasSettled || this.isLate(key, event));
  }

  /**
   * Whether the handler did not receive an event because its workflow was stopped, even if it
   * received the later result of a function (rule 8).
   */
  isLate(key: string, event: StepEvent): boolean {
    if (this.#wasSkipped(key, event)) return true;
    const { position, time } = event;
    const { host, journal } = this.#engine;
    const { reason, cancel, at = time } = host.spec.ending ?? {};
    // A handler that has thrown does so again before it gets to such a step.
    if (reason === "error" || reason === "no-retry") return false;
    const task = journal.tasks.get(key);
    // Clocks may differ, so they decide only about events that no step has followed.
    if (!task || compare(position, this.#received) <= 0) return false;
    const failed = task.first ?? task.failed;
    const isCancelled =
      (task.first ?? task).state?.state === "cancelled" || failed?.spec.ending?.cancel;
    return Boolean(isCancelled) || time > (cancel?.at ?? at);
  }

  #wasSkipped(key: string, { position, result }: StepEvent): boolean {
    const { host, journal } = this.#engine;
    const { cancelled } = journal.passed;
    if (!cancelled || cancelled.generation !== host.spec.ending?.generation) return false;
    const isResult = journal.get(key)?.record.kind === "function" && "value" in result;
    return !isResult && !isRaceKey(key) && compare(position, cancelled.after) > 0;
  }
}
