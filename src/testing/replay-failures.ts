/** The errors with which replays fail a test: a pause, or a handler that is not deterministic. */
export class ReplayFailures {
  #pending: { readonly error: unknown } | undefined;
  #hasThrown = false;

  /** Whether an error has yet to be thrown. */
  get isPending(): boolean {
    return this.#pending !== undefined;
  }

  /** Keeps the first error until it is thrown. */
  add(error: unknown): void {
    this.#pending ??= { error };
  }

  /** Throws the pending error once, so that a test can expect it and continue. */
  throwPending(): void {
    const pending = this.#pending;
    if (!pending) return;
    this.#pending = undefined;
    this.#hasThrown = true;
    throw pending.error;
  }

  /** Called when a worker has stopped. A test that has seen its code fail is not told again. */
  workerStopped(): void {
    if (this.#hasThrown) this.#pending = undefined;
    this.#hasThrown = false;
  }
}
