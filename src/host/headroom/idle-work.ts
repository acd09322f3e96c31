/** Idle work running in this process, whose own usage must not be held against it. */
export class IdleWork {
  #running = 0;
  #ran = false;

  get running(): number {
    return this.#running;
  }

  /** Call this when some begins, and the returned function once when it has ended. */
  begin(): () => void {
    this.#running += 1;
    this.#ran = true;
    return () => {
      this.#running -= 1;
    };
  }

  /** Whether any was running since the last call. */
  ranSinceAsked(): boolean {
    const ran = this.#ran;
    this.#ran = this.#running > 0;
    return ran;
  }
}
