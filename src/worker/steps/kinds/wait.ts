/**
 * Implements `ctx.sleep` and `ctx.waitFor`: a step that ends when its timer is due, or when a
 * signal comes before that.
 *
 * The deadline is computed at the first request and stored in the step's record, so replays keep it
 * (rule 2). For a `ctx.waitFor`, the engine calls `read` to look for an unread signal ("mail"). It
 * then decides whether the timer or the signal came first, and calls `record`.
 *
 * The "generation" is 1 plus the number of manual retries. `tell` adds to the "story" that
 * `etask worker --watch` prints. The numbered rules are in `worker/steps/engine/README.md`.
 */
import { isStoryFollowed, tell } from "../../../base/events/story.ts";
import { PART_OPS_MAX } from "../../../store/limits.ts";
import { del, keyUnchanged, type Write } from "../../../store/part.ts";
import type { Entry, RangePage, Revision } from "../../../store/store.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { mailRange } from "../../../task/keys/step-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { generationOf } from "../../../task/records/current.ts";
import { decodeMail, inOrder } from "../../../task/records/mail.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "../engine/host.ts";
import type { Reading, Step, StepWork } from "../engine/step.ts";
import { type Timer, UNREAD } from "../engine/step-state.ts";
import type { Waits } from "../engine/waits.ts";

/** Most unread signals read at once. Their keys are only roughly in the order of acceptance. */
const MAIL_MAX = 100;

/** Where a wait gets its signals. */
export interface Mailbox {
  /** Reads the unread signals of one name. The wait takes the oldest. */
  unread(host: StepsHost, signal: string): Promise<RangePage>;
  /** The writes that consume a signal. */
  consume(mail: Entry): Write[];
}

const ALL_SIGNALS: Mailbox = { unread: unreadSignals, consume: ({ key }) => [del(key)] };

/** A sleep, or a wait for a signal. */
export class WaitWork implements StepWork {
  readonly step: Step;
  readonly kind: "time" | "signal";
  /** The name of the signal; `undefined` for a sleep. */
  readonly #signal: string | undefined;
  readonly #mailbox: Mailbox;
  readonly #warnMs: number | undefined;
  /** When the wait began, which may be in an earlier attempt. */
  readonly #since: number;
  readonly #requestedAt: number = 0;
  readonly #due: number | undefined;
  /**
   * The revision at which the deadline was first stored, if a manual retry has kept it. That
   * revision orders the timer among the other events.
   */
  #storedAt: Revision | undefined;
  /** The oldest unread signal, in state `arrived`. */
  #mail: Entry | undefined;

  /** `dueOf` computes the deadline; it is called only if none is recorded (rule 2). */
  constructor(
    step: Step,
    signal: string | undefined,
    dueOf: () => number | undefined,
    warnMs?: number,
    mailbox: Mailbox = ALL_SIGNALS,
  ) {
    this.step = step;
    this.#warnMs = warnMs;
    this.#mailbox = mailbox;
    const { stored, engine, key } = step;
    const { journal, host } = engine;
    this.kind = signal === undefined ? "time" : "signal";
    this.#signal = signal;
    const record = stored?.record;
    const isCurrent = generationOf(record) === journal.generation;
    // After a manual retry, a wait gets its whole timeout again, except in a race that is repeated
    // or that it has lost. A sleep always keeps its deadline.
    const keepsDeadline =
      record && (isCurrent || signal === undefined || journal.retry?.keepsDeadline(key));
    this.#since = keepsDeadline ? (record.since ?? record.at) : host.runtime.clock.now();
    if (stored?.record.done) {
      step.end(stored);
      return;
    }
    this.#due = keepsDeadline ? record.until : dueOf();
    this.#requestedAt = host.runtime.clock.now();
    if (keepsDeadline)
      this.#storedAt = record.storedAt ?? (isCurrent ? undefined : stored?.revision);
    if (!record || (!isCurrent && signal !== undefined)) this.#store();
    if (signal !== undefined) this.step.state = UNREAD;
    if (isStoryFollowed() && !keepsDeadline) this.#tellStart();
  }

  #tellStart(): void {
    if (!this.#mayStart) return;
    const signal = this.#signal;
    const ms = this.#due === undefined ? undefined : this.#due - this.#requestedAt;
    const { attempt } = this.step.engine.host;
    tell(attempt, signal === undefined ? { is: "sleep", ms: ms ?? 0 } : { is: "wait", signal, ms });
  }

  /** No timer is stored once the workflow is ending, or a manual retry would find it expired. */
  get #mayStart(): boolean {
    const { host, undos, isClosed } = this.step.engine;
    return !isClosed && !host.cancel && !undos.phase;
  }

  get timer(): Timer | undefined {
    if (this.#due === undefined || this.step.state.is === "ended") return undefined;
    const storedAt = this.#storedAt ?? this.step.engine.journal.storedAt(this.step.key);
    return { due: this.#due, storedAt };
  }

  get isDueAtOnce(): boolean {
    return this.#due !== undefined && this.#due <= this.#requestedAt;
  }

  /** Whether a signal does not wake the workflow, because no code awaits this wait now. */
  get isDeaf(): boolean {
    return this.step.interest !== "awaited";
  }

  /** Stores the timer again, so that every event that is stored by now comes before it. */
  postpone(): void {
    this.#storedAt = undefined;
    this.#store();
  }

  #store(): void {
    if (!this.#mayStart) return;
    const { journal } = this.step.engine;
    const until = this.#due !== undefined && { until: this.#due };
    const kept = this.#storedAt !== undefined && { storedAt: this.#storedAt };
    journal.note(this.step.key, { ...this.step.facts, since: this.#since, ...until, ...kept });
  }

  async read({ time, once }: Reading): Promise<void> {
    const { host, journal } = this.step.engine;
    const signal = this.#signal as string;
    const read = () => journal.withRetry(() => this.#mailbox.unread(host, signal));
    const { entries, revision } = await once(signal, read);
    journal.sawSignals(revision);
    const [mail] = inOrder(entries);
    this.#mail = mail;
    this.step.state = mail
      ? { is: "arrived", revision: mail.createRevision, time: readOr(mail, decodeMail)?.at ?? time }
      : { is: "open", seenAt: revision, seenTime: time };
  }

  /**
   * Records the wait's end. The same commit deletes its signal, so it is delivered once (rule 4).
   */
  async record(cause: "timer" | "arrival", position: Position): Promise<void> {
    const mail = cause === "arrival" ? this.#mail : undefined;
    // A signal without a value becomes `true`, because `undefined` means a timeout.
    const { value = true, at = this.#since, ask } = (mail && readOr(mail, decodeMail)) ?? {};
    const end = mail
      ? { result: value, time: at, ...(ask !== undefined && { ask }) }
      : { until: this.#due as number, time: Math.max(this.#due as number, this.#since) };
    const facts = { since: this.#since, done: 1, ...end, position };
    const stored = await this.step.save(facts, mail ? this.#mailbox.consume(mail) : []);
    this.step.end(stored);
    if (isStoryFollowed() && this.#signal !== undefined) {
      const { attempt } = this.step.engine.host;
      tell(attempt, { is: "wait-ended", signal: this.#signal, timedOut: !mail });
    }
    // Other waits that have found the same signal must read again.
    for (const other of mail ? this.step.engine.open : []) {
      const hasSame = other.work instanceof WaitWork && other.work.#mail?.key === mail?.key;
      if (hasSame && other.state.is === "arrived") other.state = UNREAD;
    }
  }

  /** Called before the handler gets the result. Lets `ctx.answer` find the signal. */
  delivering(): undefined {
    const { engine, key } = this.step;
    const hasSignal = engine.journal.get(key)?.record.result !== undefined;
    if (hasSignal) engine.answers.received(this.step, this.#signal as string);
  }

  waitsOn(waits: Waits): void {
    if (this.step.work.isDeaf) return;
    waits.time(this.step.name, this.#due ?? Number.POSITIVE_INFINITY);
    if (this.#signal !== undefined) waits.signals.add(this.#signal);
    if (this.#warnMs !== undefined) waits.warnAfter(this.#since, this.#warnMs);
  }
}

/** Reads the signals of one name. Deletes those that an earlier task with this id has left. */
export async function unreadSignals(host: StepsHost, signal: string): Promise<RangePage> {
  const { store } = host;
  const { id, fence } = host.attempt;
  for (;;) {
    const page = await store.range(mailRange(id, signal), { limit: MAIL_MAX });
    // `fence` is the revision at which this attempt began. Newer signals cannot be leftovers.
    if (page.entries.every(({ createRevision }) => createRevision > fence)) return page;
    const spec = await store.get(taskKey(id, "spec"));
    const taskCreated = spec?.createRevision ?? 0;
    const strays = page.entries.filter(({ createRevision }) => createRevision < taskCreated);
    if (!spec || strays.length === 0) return page;
    const writes = strays.slice(0, PART_OPS_MAX).map(({ key }) => del(key));
    await store.commit([{ guards: [keyUnchanged(spec.key, spec.modRevision)], writes }]);
  }
}
