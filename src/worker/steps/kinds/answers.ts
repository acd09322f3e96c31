/**
 * Implements `ctx.answer`, with which a workflow replies to a signal that was sent with `task.ask`.
 * A signal gets at most one answer (rule 14).
 *
 * Each `ctx.waitFor` that receives a signal is noted here. `ctx.answer` finds that wait, and writes
 * the answer under the key that the sender watches. The same commit adds a record to the workflow's
 * history, which keeps a replay from writing the answer again. The numbered rules are in
 * `worker/steps/engine/README.md`.
 */

import { put } from "../../../store/part.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import { failureOf } from "../../../task/failure.ts";
import { sentKey } from "../../../task/keys/step-keys.ts";
import { answerOf } from "../../../task/read/task-payloads.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { SentRecord } from "../../../task/records/mail.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import { attachedKey } from "../../../task/steps/forgotten-steps.ts";
import { compare, START } from "../../../task/steps/history-position.ts";
import type { Engine, Step } from "../engine/step.ts";

/** The signals that one call of a handler has received. */
export class SignalAnswers {
  readonly #engine: Engine;
  /** The waits that have received a signal, in the order of delivery. */
  readonly #received: { readonly step: Step; readonly signal: string }[] = [];
  readonly #answered = new Set<Step>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Called when the wait `step` hands a signal to the handler. */
  received(step: Step, signal: string): void {
    this.#received.push({ step, signal });
  }

  /**
   * Answers the most recent signal with the name `signal`, or with `as`, the signal that the wait
   * of that name received. `given` is the answer; an `Error` is sent as a failure.
   *
   * @throws StepMisusedError, NotJsonError or PayloadTooLargeError.
   */
  give(signal: string, given: unknown, as: string | undefined): void {
    const { step } =
      this.#received.findLast(
        (each) => each.signal === signal && (as === undefined || each.step.name === as),
      ) ?? {};
    if (!step || this.#answered.has(step)) {
      const why = step ? "has been answered already" : "has not been received";
      throw new StepMisusedError(
        `The signal ${signal}${as === undefined ? "" : ` of the wait ${as}`} ${why}. Call ctx.answer once for each signal that ` +
          "ctx.waitFor has returned, and not after a timeout.",
      );
    }
    const { spec, resultBytesMax } = this.#engine.host;
    if (given instanceof Error) this.#write(step, { error: failureOf(given) });
    else this.#write(step, { value: answerOf(spec.name, signal, given, resultBytesMax) });
  }

  /**
   * Whether an earlier call of the handler gave an answer, here or later, that this call has yet to
   * give. `ctx.since` takes that as proof that older code got past this point (rule 13). Answers
   * from before a manual retry (of a lower generation) do not count, since the path may differ now.
   */
  get isReplaying(): boolean {
    const { host, journal, history } = this.#engine;
    const current = (host.spec.ending ?? journal).generation;
    return this.#received.some(({ step }) => {
      const stored = history.records.get(attachedKey(step.key, "answer"));
      const { answeredAfter } = stored?.record ?? {};
      const generation = generationOf(stored?.record);
      if (!answeredAfter || generation < current || this.#answered.has(step)) return false;
      return compare(answeredAfter, history.last) >= 0;
    });
  }

  #write(step: Step, answer: NonNullable<SentRecord["answer"]>): void {
    const { host, journal, history, isClosed, undos } = this.#engine;
    const key = attachedKey(step.key, "answer");
    // `ask` identifies the waiting sender. A signal that was not sent with `task.ask` has none.
    const { ask } = journal.get(step.key)?.record ?? {};
    this.#answered.add(step);
    // A replay that only collects undos writes no answer. It may get further than the handler did,
    // and would report work that is about to be undone.
    if (ask === undefined || journal.get(key) || isClosed || undos.phase) return;
    const sent: SentRecord = { at: host.runtime.clock.now(), answer };
    const reply = put(sentKey(host.attempt.id, ask), WITH_STEPS.encode(sent));
    const position = { late: 0, askedAfter: START, answeredAfter: history.last };
    // The sender may read the progress as soon as it has the answer.
    host.commits.flushProgress?.();
    // If this fails, the attempt has lost its task, and the next one answers.
    journal.write(key, { kind: "function", ...position }, [reply]).catch(() => {});
  }
}
