/**
 * Implements `ctx.answer`, with which a workflow replies to a signal that was sent with `task.ask`.
 *
 * Each `ctx.waitFor` that receives a signal is noted here. `ctx.answer` finds that wait, and writes
 * the answer under the key that the sender watches. The same commit adds a record to the workflow's
 * history, which keeps a replay from answering again (rule 14 of `../engine/README.md`).
 */

import { put, type Write } from "../../../store/part.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import { failureOf } from "../../../task/failure.ts";
import { signalIdKey } from "../../../task/keys/step-keys.ts";
import { answerOf } from "../../../task/read/task-payloads.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { SentRecord } from "../../../task/records/signal-records.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import { attachedKey } from "../../../task/steps/forgotten-steps.ts";
import { compare, START } from "../../../task/steps/history-position.ts";
import type { StepsHost } from "../engine/host.ts";
import type { Engine, Step } from "../engine/step.ts";

/** What the sender of a signal gets back: a value or an error. */
export type SignalAnswer = NonNullable<SentRecord["answer"]>;

/** The write that answers the sender who waits under the id `ask`. */
export function answerWrite(host: StepsHost, ask: string, answer: SignalAnswer): Write {
  const sent: SentRecord = { at: host.runtime.clock.now(), answer };
  return put(signalIdKey(host.attempt.id, ask), WITH_STEPS.encode(sent));
}

/** The signals that one call of a handler has received. */
export class SignalAnswers {
  readonly #engine: Engine;
  /** The waits that have received a signal, in the order of delivery. */
  readonly #received: { readonly step: Step; readonly signal: string }[] = [];
  readonly #answered = new Set<Step>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  received(step: Step, signal: string): void {
    this.#received.push({ step, signal });
  }

  /**
   * Answers the most recent signal with the name `signal`, or with `as`, the signal that the last
   * wait of that name received. A `value` that is an `Error` is sent as a failure.
   *
   * @throws StepMisusedError, NotJsonError or PayloadTooLargeError.
   */
  give(signal: string, value: unknown, as: string | undefined): void {
    const isNamed = ({ name, givenName }: Step) =>
      as === undefined || as === name || as === givenName;
    const step = this.#received.findLast(
      (each) => each.signal === signal && isNamed(each.step),
    )?.step;
    if (!step || this.#answered.has(step)) {
      const why = step ? "has been answered already" : "has not been received";
      const wait = as === undefined ? "" : ` of the wait ${as}`;
      throw new StepMisusedError(
        `The signal ${signal}${wait} ${why}. Call ctx.answer once for each signal that ` +
          "ctx.waitFor has returned, and not after a timeout.",
      );
    }
    const { spec, resultBytesMax } = this.#engine.host;
    if (value instanceof Error) this.#write(step, { error: failureOf(value) });
    else this.#write(step, { value: answerOf(spec.name, signal, value, resultBytesMax) });
  }

  /**
   * Whether an earlier call of the handler got past this point, to an answer that this call has yet
   * to give. If a deploy adds `ctx.since` between a `ctx.waitFor` and its `ctx.answer`, that answer
   * may be the only record which shows that the old code was here already.
   */
  get hasAnswerAhead(): boolean {
    const { host, journal, history } = this.#engine;
    // A workflow that is being undone replays the generation that failed, `spec.ending`.
    const { generation: replayedGeneration } = host.spec.ending ?? journal;
    return this.#received.some(({ step }) => {
      const record = history.records.get(attachedKey(step.key, "answer"))?.record;
      if (!record?.answeredAfter || this.#answered.has(step)) return false;
      // After a manual retry, the handler may take another path.
      if (generationOf(record) < replayedGeneration) return false;
      return compare(record.answeredAfter, history.last) >= 0;
    });
  }

  #write(step: Step, answer: SignalAnswer): void {
    const { host, journal, history, isClosed, undos } = this.#engine;
    const key = attachedKey(step.key, "answer");
    // `ask` identifies the waiting sender. A signal that was not sent with `task.ask` has none.
    const { ask } = journal.get(step.key)?.record ?? {};
    this.#answered.add(step);
    if (ask === undefined || journal.get(key) || isClosed) return;
    // The replay for the undos may get further than the handler did, and would report work that is
    // about to be undone.
    if (undos.phase !== undefined) return;
    const reply = answerWrite(host, ask, answer);
    // All records have the fields of a step. With `late: 0` and `askedAfter: START`, a replay
    // neither waits for this one, nor counts it as a point that the history has reached.
    const position = { late: 0, askedAfter: START, answeredAfter: history.last };
    // The sender may read the progress as soon as it has the answer.
    host.commits.flushProgress?.();
    // If this fails, the attempt has lost its task, and the next one answers.
    journal.write(key, { kind: "function", ...position }, [reply]).catch(() => {});
  }
}
