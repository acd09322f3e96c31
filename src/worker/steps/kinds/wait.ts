/** `ctx.sleep` and `ctx.waitFor`: a step that ends with its timer, or with a signal before that. */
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
  /** The signals of which it takes the oldest. */
  unread(host: StepsHost, signal: string): Promise<RangePage>;
  /** The writes that consume a signal. */
  consume(mail: Entry): Write[];
}

const ALL_SIGNALS: Mailbox = { unread: unreadSignals, consume: ({ key }) => [del(key)] };

/** A sleep, or a wait for a signal. */
export class WaitWork implements StepWork {
  readonly step: Step;
  readonly kind: "time" | "signal";
  readonly #signal: string | undefined;
  readonly #mailbox: Mailbox;
  readonly #warnMs: number | undefined;
  readonly #since: number;
  readonly #requestedAt: number = 0;
  readonly #due: number | undefined;
  /** Set if a manual retry has kept its deadline, which keeps its position among the events too. */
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
    const keeps =
      record && (isCurrent || signal === undefined || journal.retry?.keepsDeadline(key));
    this.#since = keeps ? (record.since ?? record.at) : host.runtime.clock.now();
    if (stored?.record.done) {
      step.end(stored);
      return;
    }
    this.#due = keeps ? record.until : dueOf();
    this.#requestedAt = host.runtime.clock.now();
    if (keeps) this.#storedAt = record.storedAt ?? (isCurrent ? undefined : stored?.revision);
    if (!record || (!isCurrent && signal !== undefined)) this.#store();
    if (signal !== undefined) this.step.state = UNREAD;
    if (isStoryFollowed() && !keeps) this.#tellStart();
  }

  #tellStart(): void {
    if (!this.#mayStart) return;
    const signal = this.#signal;
    const ms = this.#due === undefined ? undefined : this.#due - this.#requestedAt;
    const { attempt } = this.step.engine.host;
    tell(attempt, signal === undefined ? { is: "sleep", ms: ms ?? 0 } : { is: "wait", signal, ms });
  }

  /** Rule 6: no timer starts in a closed scope, or a manual retry would find it expired. */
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

  get isDeaf(): boolean {
    return this.step.interest !== "awaited";
  }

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

  /** Rule 4: the commit that records a signal also consumes it. */
  async record(cause: "timer" | "arrival", position: Position): Promise<void> {
    const mail = cause === "arrival" ? this.#mail : undefined;
    // A signal without a value must differ from a timeout.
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
    for (const other of mail ? this.step.engine.open : []) {
      const hasSame = other.work instanceof WaitWork && other.work.#mail?.key === mail?.key;
      if (hasSame && other.state.is === "arrived") other.state = UNREAD;
    }
  }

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
    if (page.entries.every(({ createRevision }) => createRevision > fence)) return page;
    const spec = await store.get(taskKey(id, "spec"));
    const taskCreated = spec?.createRevision ?? 0;
    const strays = page.entries.filter(({ createRevision }) => createRevision < taskCreated);
    if (!spec || strays.length === 0) return page;
    const writes = strays.slice(0, PART_OPS_MAX).map(({ key }) => del(key));
    await store.commit([{ guards: [keyUnchanged(spec.key, spec.modRevision)], writes }]);
  }
}
