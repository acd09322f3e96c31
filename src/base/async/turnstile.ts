/** Limits how many acts run at once; others wait in call order. */
export class Turnstile {
  readonly #most: number;
  readonly #waiting = new Set<() => void>();
  #underWay = 0;

  constructor(most: number) {
    this.#most = most;
  }

  /** Runs `act` once a slot is free. */
  async pass<T>(act: () => Promise<T>): Promise<T> {
    if (this.#underWay < this.#most) this.#underWay += 1;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      return await act();
    } finally {
      this.#leave();
    }
  }

  /** Hands the slot to the next waiter directly, so that no later call can overtake it. */
  #leave(): void {
    const [next] = this.#waiting;
    if (next) {
      this.#waiting.delete(next);
      next();
    } else {
      this.#underWay -= 1;
    }
  }
}
