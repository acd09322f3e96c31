/**
 * Keeps a replay from repeating log lines and reports of progress.
 *
 * The handler's outputs are counted. The count is stored with the outcome of the attempt, and with
 * each write of the log, so that it also survives a crash. The next call skips as many outputs, as
 * long as it has received no new event.
 */
import type { Revision } from "../../store/store.ts";
import type { LogRecord, StateRecord } from "../../task/records.ts";

/** The outputs of a handler up to some event. */
export type ToldUpTo = Required<Pick<StateRecord, "told" | "toldAt">>;

/** Counts the outputs of a handler in one attempt. */
export class Told {
  #before: ToldUpTo;
  /** Outputs in this call, and the same when the handler last received an event. */
  #count = 0;
  #countAtEvent = 0;

  constructor({ told = 0, toldAt = 0 }: StateRecord) {
    this.#before = { told, toldAt };
  }

  /** Takes the count from the log, which is ahead of the state after a crash. */
  recall(log: readonly LogRecord[], generation: number): void {
    const last = log.at(-1)?.told;
    if (last?.generation !== generation || last.told <= this.#before.told) return;
    this.#before = { told: last.told, toldAt: last.toldAt };
  }

  /** Counts an output, and returns whether it is a repetition. `revision`: of the last event. */
  repeats(revision: Revision): boolean {
    this.#count += 1;
    return this.#count <= this.#before.told && revision <= this.#before.toldAt;
  }

  /** Called before the handler receives an event. */
  delivers(): void {
    this.#countAtEvent = this.#count;
  }

  /** After a failure, what the handler did since its last event is done again, and logged again. */
  failed(): void {
    this.#count = this.#countAtEvent;
  }

  /** Called before the handler is called again in the same attempt. */
  again(revision: Revision): void {
    this.#before = this.upTo(revision) ?? this.#before;
    this.#count = 0;
    this.#countAtEvent = 0;
  }

  /** What the next call need not repeat; `undefined` if this one has had no output. */
  upTo(revision: Revision): ToldUpTo | undefined {
    const { told, toldAt } = this.#before;
    if (this.#count === 0) return undefined;
    const count = revision <= toldAt ? Math.max(told, this.#count) : this.#count;
    return { told: count, toldAt: Math.max(toldAt, revision) };
  }
}
