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
    if (known) return known.answer;
    if (!isOpen) return Promise.resolve("TASK_ENDED");
    let reply: Letter["reply"] = () => {};
    const answer = new Promise<string>((resolve) => {
      reply = resolve;
    });
    const letter = {
      name,
      value,
      asks,
      stamp: this.#sim.stamp(),
      at: this.#sim.agenda.now,
      order: this.#sim.agenda.order,
      reply,
      answer,
    };
    if (id !== undefined) this.#byId.set(`${name} ${id}`, letter);
    this.#unread.push(letter);
    return answer;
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

  answer(name: string, value: unknown, as: string | undefined): void {
    const waits = [...this.#received].filter(([wait]) => as === undefined || wait === as);
    const [, letter] = waits.filter(([, each]) => each.name === name).at(-1) ?? [];
    if (!letter || this.#answered.has(letter)) throw coded("STEP_MISUSED");
    this.#answered.add(letter);
    letter.reply(value instanceof Error ? "SIGNAL_REFUSED" : `${value}`);
  }

  startOver(): void {
    for (const { reply } of this.#read) reply("SIGNAL_REFUSED");
  }

  end(): void {
    for (const { reply } of [...this.#read, ...this.#unread]) reply("TASK_ENDED");
  }
}
