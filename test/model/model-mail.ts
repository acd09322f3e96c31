/** Rules 4 and 14: the signals of one workflow, and their answers. */

import type { Letter, Simulation } from "./simulation.ts";

export class Mailbox {
  readonly #sim: Simulation;
  readonly #unread: Letter[] = [];
  readonly #byId = new Map<string, Letter>();
  #received: Letter[] = [];

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  /** Returns the answer. An id counts once for each name, and repeating it gets the same answer. */
  send(name: string, value: unknown, id: string | undefined, isOpen: boolean): Promise<string> {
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
      stamp: this.#sim.stamp(),
      at: this.#sim.agenda.now,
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
  receive(letter: Letter): void {
    if (this.#unread.includes(letter)) this.#unread.splice(this.#unread.indexOf(letter), 1);
    this.#received.push(letter);
  }

  answer(name: string, value: unknown): void {
    const letter = this.#received.filter((each) => each.name === name).at(-1);
    letter?.reply(value instanceof Error ? "SIGNAL_REFUSED" : `${value}`);
  }

  startOver(): void {
    for (const { reply } of this.#received) reply("SIGNAL_REFUSED");
    this.#received = [];
  }

  end(): void {
    for (const { reply } of [...this.#received, ...this.#unread]) reply("TASK_ENDED");
    this.#received = [];
  }
}
