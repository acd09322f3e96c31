/**
 * Tracks whether idle tasks are running in this process. While they are, the host's meter leaves
 * out this process's own usage. Otherwise idle tasks would make the host look busy, and be stopped
 * because of their own load.
 */
export class IdleWork {
  #running = 0;
  #ran = false;

  get running(): number {
    return this.#running;
  }

  /** Call this when an idle task starts. Call the returned function once when it has ended. */
  begin(): () => void {
    this.#running += 1;
    this.#ran = true;
    return () => {
      this.#running -= 1;
    };
  }

  /** Whether an idle task ran at any time since the last call of this method. */
  ranSinceAsked(): boolean {
    const ran = this.#ran;
    this.#ran = this.#running > 0;
    return ran;
  }
}
