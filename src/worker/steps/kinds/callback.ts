/**
 * The step that waits for the value of a `ctx.callback`, which somebody sends with the callback's
 * token.
 *
 * Each value arrives as a signal that only this step receives. So the step is an ordinary wait,
 * except for how it reads its signals: they are checked against the schema in the order of arrival.
 * An invalid one is deleted, and its sender gets the error. The first valid one ends the wait, and
 * its sender is answered in the same commit (rule 15 of `../engine/README.md`).
 */

import { within } from "../../../base/async/within.ts";
import { messageOf } from "../../../base/errors.ts";
import { hasNonFinite } from "../../../base/non-finite.ts";
import { withoutUrlPasswords } from "../../../base/security/url-passwords.ts";
import { payloadOf } from "../../../base/values/payload.ts";
import { del, type Write } from "../../../store/part.ts";
import type { Entry, RangePage } from "../../../store/store.ts";
import type { CallbackOptions } from "../../../task/define/callback.ts";
import { parseWith } from "../../../task/define/input.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { decodeUnreadSignal, inOrder } from "../../../task/records/signal-records.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import { callbackSignal } from "../../../task/steps/callback-token.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "../engine/host.ts";
import type { Reading, Step, StepWork } from "../engine/step.ts";
import type { Timer } from "../engine/step-state.ts";
import type { Waits } from "../engine/waits.ts";
import { answerWrite, type SignalAnswer } from "./answers.ts";
import type { Deadline } from "./deadline.ts";
import { readUnreadSignals, WaitWork } from "./wait.ts";

/** The time limit for an asynchronous schema. The workflow gets no event while a check runs. */
const CHECK_MS_MAX = 10_000;
const MESSAGE_LENGTH_MAX = 2_000;

type Schema = CallbackOptions["schema"];

/** A wait for the first valid value. */
export class CallbackWork implements StepWork {
  readonly step: Step;
  readonly kind = "signal";
  /** The callback has lost a race, so its token is closed. */
  isStopped = false;
  readonly #wait: WaitWork;

  constructor(
    step: Step,
    getDeadline: () => Deadline | undefined,
    schema: Schema,
    warnMs?: number,
  ) {
    this.step = step;
    this.#wait = new WaitWork(step, callbackSignal(step.key), getDeadline, warnMs, {
      read: (host, signal) => readFirstValid(host, signal, schema),
      consume: (entry) => deleteAndAnswer(step.engine.host, entry, {}),
    });
  }

  /**
   * A value is ignored only once the step has lost a race. Before that, it wakes the workflow even
   * if no code awaits the callback yet, because its sender may be waiting for an answer.
   */
  get ignoresSignal(): boolean {
    return this.step.interest === "no longer";
  }

  stop(): void {
    this.isStopped = true;
    if (!this.step.hasEnded) this.step.state = { is: "blocked" };
  }

  get isDueAtOnce(): boolean {
    return this.#wait.isDueAtOnce;
  }

  get timer(): Timer | undefined {
    return this.#wait.timer;
  }

  read(reading: Reading): Promise<void> {
    return this.#wait.read(reading);
  }

  record(cause: "timer" | "arrival", position: Position): Promise<void> {
    return this.#wait.record(cause, position);
  }

  storeTimerAgain(): void {
    this.#wait.storeTimerAgain();
  }

  addTo(waits: Waits): void {
    this.#wait.addTo(waits);
  }
}

/**
 * Returns a page with only the first valid signal, whose value the schema has parsed, or an empty
 * page. Rejects and deletes the invalid signals before it.
 */
async function readFirstValid(host: StepsHost, name: string, schema: Schema): Promise<RangePage> {
  const page = await readUnreadSignals(host, name);
  for (const entry of inOrder(page.entries)) {
    const signal = readOr(entry, decodeUnreadSignal);
    const { value, error } = await validate(host, schema, signal?.value);
    if (!error) {
      return { ...page, entries: [{ ...entry, value: WITH_STEPS.encode({ ...signal, value }) }] };
    }
    await host.commits.commit({ guards: [], writes: deleteAndAnswer(host, entry, { error }) });
  }
  return page.more ? readFirstValid(host, name, schema) : { ...page, entries: [] };
}

/** The writes that delete a signal and, if its sender waits (`ask`), answer it. `{}` accepts it. */
function deleteAndAnswer(host: StepsHost, signal: Entry, answer: SignalAnswer): Write[] {
  const { ask } = readOr(signal, decodeUnreadSignal) ?? {};
  return ask === undefined ? [del(signal.key)] : [del(signal.key), answerWrite(host, ask, answer)];
}

async function validate(host: StepsHost, schema: Schema, value: unknown): Promise<SignalAnswer> {
  try {
    const parsing = parseWith(schema, "value", value).then((output) => ({ output }));
    const parsed = await within(parsing, { ms: CHECK_MS_MAX, clock: host.runtime.clock });
    if (!parsed) throw new Error(`The schema took more than ${CHECK_MS_MAX} ms. Try again.`);
    // A NaN that the schema has made of a bad value is refused. One that was sent stays.
    const admits = (number: number) => !Number.isNaN(number) || hasNonFinite(value);
    const rules = { what: "result", of: "the callback's schema", bounded: "callbacks", admits };
    return { value: payloadOf(parsed.output, { ...rules, bytesMax: host.resultBytesMax }) };
  } catch (error) {
    // The sender may be a stranger, so it gets no stack.
    const message = withoutUrlPasswords(messageOf(error)).slice(0, MESSAGE_LENGTH_MAX);
    return { error: { name: "Error", message } };
  }
}
