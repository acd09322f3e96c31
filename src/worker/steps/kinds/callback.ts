/**
 * The step that waits for the value of a `ctx.callback`, which somebody sends with the callback's
 * token. A token completes one wait, once (rule 15).
 *
 * Each value arrives as a signal that only this wait receives, so most methods delegate to an
 * ordinary `WaitWork`. This class replaces that wait's `Mailbox`, through which it reads and
 * consumes signals ("mail"). Values are checked against the schema in the order of arrival. An
 * invalid one is deleted, and its sender gets the error. The first valid one ends the wait, and its
 * sender is answered in the same commit. The numbered rules are in `worker/steps/engine/README.md`.
 */
import { within } from "../../../base/async/within.ts";
import { messageOf } from "../../../base/errors.ts";
import { withoutUrlPasswords } from "../../../base/security/url-passwords.ts";
import { del, put, type Write } from "../../../store/part.ts";
import type { Entry, RangePage } from "../../../store/store.ts";
import type { CallbackOptions } from "../../../task/define/callback.ts";
import { parseWith } from "../../../task/define/input.ts";
import { sentKey } from "../../../task/keys/step-keys.ts";
import { givenResultOf } from "../../../task/read/task-payloads.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { decodeMail, inOrder, type SentRecord } from "../../../task/records/mail.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import { callbackSignal } from "../../../task/steps/callback-token.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "../engine/host.ts";
import type { Reading, Step, StepWork } from "../engine/step.ts";
import type { Timer } from "../engine/step-state.ts";
import type { Waits } from "../engine/waits.ts";
import { type Mailbox, unreadSignals, WaitWork } from "./wait.ts";

/** The time limit for an asynchronous schema. The workflow gets no event while a check runs. */
const CHECK_MS_MAX = 10_000;
const MESSAGE_LENGTH_MAX = 2_000;

type Answer = NonNullable<SentRecord["answer"]>;

/** A wait for the first valid value. */
export class CallbackWork implements StepWork, Mailbox {
  readonly step: Step;
  readonly kind = "signal";
  /** The callback has lost a race, so its token is closed. */
  isStopped = false;
  readonly #wait: WaitWork;
  readonly #schema: CallbackOptions["schema"];

  constructor(
    step: Step,
    dueOf: () => number | undefined,
    schema: CallbackOptions["schema"],
    warnMs?: number,
  ) {
    this.step = step;
    this.#wait = new WaitWork(step, callbackSignal(step.key), dueOf, warnMs, this);
    this.#schema = schema;
  }

  /**
   * Unlike a signal, a value wakes the workflow even before the handler awaits the callback,
   * because its sender may be waiting for an answer.
   */
  get isDeaf(): boolean {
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

  postpone(): void {
    this.#wait.postpone();
  }

  waitsOn(waits: Waits): void {
    this.#wait.waitsOn(waits);
  }

  /**
   * Returns a page with only the first valid value, as the schema has parsed it, or an empty page.
   * Invalid values before it are refused and deleted.
   */
  async unread(host: StepsHost, signal: string): Promise<RangePage> {
    const page = await unreadSignals(host, signal);
    for (const entry of inOrder(page.entries)) {
      const mail = readOr(entry, decodeMail);
      const { value, error } = await this.#check(mail?.value);
      if (!error) {
        return { ...page, entries: [{ ...entry, value: WITH_STEPS.encode({ ...mail, value }) }] };
      }
      const writes = this.consume(entry, { error });
      await host.commits.commit({ guards: [], writes });
    }
    return page.more ? this.unread(host, signal) : { ...page, entries: [] };
  }

  /**
   * The writes that delete a value and, if its sender waits (`ask`), answer it. `{}` accepts it.
   */
  consume(mail: Entry, answer: Answer = {}): Write[] {
    const { attempt, runtime } = this.step.engine.host;
    const { ask } = readOr(mail, decodeMail) ?? {};
    if (ask === undefined) return [del(mail.key)];
    const sent: SentRecord = { at: runtime.clock.now(), answer };
    return [del(mail.key), put(sentKey(attempt.id, ask), WITH_STEPS.encode(sent))];
  }

  async #check(given: unknown): Promise<Answer> {
    const { runtime, resultBytesMax } = this.step.engine.host;
    try {
      const parsing = parseWith(this.#schema, "value", given).then((output) => ({ output }));
      const parsed = await within(parsing, { ms: CHECK_MS_MAX, clock: runtime.clock });
      if (!parsed) throw new Error(`The schema took more than ${CHECK_MS_MAX} ms. Try again.`);
      const of = "the callback's schema";
      return { value: givenResultOf(of, parsed.output, resultBytesMax, "callbacks") };
    } catch (error) {
      // The sender may be a stranger, so it gets no stack.
      const message = withoutUrlPasswords(messageOf(error)).slice(0, MESSAGE_LENGTH_MAX);
      return { error: { name: "Error", message } };
    }
  }
}
