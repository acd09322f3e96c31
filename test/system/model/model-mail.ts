/** Rules 4 and 14: the signals of one workflow, and their answers. */

import { coded } from "./model-work.ts";
import type { Letter, Simulation } from "./simulation.ts";

export class Mailbox {
  readonly #sim: Simulation;
  readonly #unread: Letter[] = [];
  readonly #byId = new Map<string, Letter>();
  /** What this call of the handler has received, by the names of the waits. */
  readonly #received = new Map<string, Letter>();
  readonly #answered = new Set<Letter>();
  /** The recorded answers of the call that this one replays. */
  #ahead: Letter[] = [];
  /** All that has been received, also before a manual retry. */
  readonly #read = new Set<Letter>();

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  /** Returns the answer. An id counts once for each name, and repeating it gets the same answer. */
  send(
    name: string,
    value: unknown,
    id: string | undefined,
    asks: boolean,
    isOpen: boolean,
  ): Promise<string> {
    const known = this.#byId.get(`${name} ${id}`);
    if (known?.answer !== undefined) return Promise.resolve(known.answer);
    if (!isOpen) return Promise.resolve("TASK_ENDED");
    const { now: at, order } = this.#sim.agenda;
    const letter = known ?? { name, value, asks, stamp: this.#sim.stamp(), at, order, senders: [] };
    if (id !== undefined) this.#byId.set(`${name} ${id}`, letter);
    if (!known) this.#unread.push(letter);
    return new Promise((resolve) => letter.senders.push(resolve));
  }

  oldest(name: string | undefined): Letter | undefined {
    return this.#unread.find((letter) => letter.name === name);
  }

  /** Delivering a signal consumes it. A replay delivers it again. */
  receive(wait: string, letter: Letter): void {
    if (this.#unread.includes(letter)) this.#unread.splice(this.#unread.indexOf(letter), 1);
    this.#received.set(wait, letter);
    this.#read.add(letter);
  }

  /** A call of the handler begins, which has received nothing. */
  rewind(isReplay: boolean): void {
    this.#ahead = isReplay ? [...this.#answered].filter(({ asks }) => asks) : [];
    this.#received.clear();
    this.#answered.clear();
  }

  /** Rule 13: whether the call before got further, as one of its answers shows. */
  get isReplaying(): boolean {
    return this.#ahead.some((letter) => !this.#answered.has(letter));
  }

  /** Rule 14: once the handler has ended, an answer from one of its branches reaches no sender. */
  answer(name: string, value: unknown, as: string | undefined, isLive: boolean): void {
    const waits = [...this.#received].filter(([wait]) => as === undefined || wait === as);
    const [, letter] = waits.filter(([, each]) => each.name === name).at(-1) ?? [];
    if (!letter || this.#answered.has(letter)) throw coded("STEP_MISUSED");
    this.#answered.add(letter);
    if (isLive) reply(letter, value instanceof Error ? "SIGNAL_REFUSED" : `${value}`);
  }

  /** Rule 14: refuses what was received by a wait that is forgotten. */
  refuseAllBut(kept: readonly (Letter | undefined)[]): void {
    for (const letter of this.#read) if (!kept.includes(letter)) reply(letter, "SIGNAL_REFUSED");
  }

  /** Rule 12: another input discards the unread signals with their ids, but no question. */
  discardUnread(): void {
    const discarded = this.#unread.filter(({ asks }) => !asks);
    for (const [id, letter] of this.#byId) if (discarded.includes(letter)) this.#byId.delete(id);
    for (const letter of discarded) this.#unread.splice(this.#unread.indexOf(letter), 1);
  }

  /** The senders stop waiting. After a manual retry, their signals can still get an answer. */
  end(): void {
    for (const letter of [...this.#read, ...this.#unread]) tell(letter, "TASK_ENDED");
  }
}

function tell({ senders }: Letter, answer: string): void {
  for (const sender of senders.splice(0)) sender(answer);
}

/** Only the first answer counts. */
function reply(letter: Letter, answer: string): void {
  letter.answer ??= answer;
  tell(letter, letter.answer);
}
