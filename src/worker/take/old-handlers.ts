/**
 * Keeps a worker from running a task twice at once after the store has lost writes, as in a
 * restore. The store may then have forgotten that a task was taken, and show it as waiting, while
 * its handler still runs here. Each such handler was told to stop, and is registered in this class
 * until it has. Meanwhile the worker leaves the task to others.
 */
export class OldHandlers {
  /** The number of old handlers that still run, by task id. */
  readonly #handlers = new Map<string, number>();
  readonly #ended: () => void;

  /** `ended` is called when a task may be taken again. */
  constructor(ended: () => void) {
    this.#ended = ended;
  }

  has(id: string): boolean {
    // A look-up in an empty map would still hash the id.
    return this.#handlers.size > 0 && this.#handlers.has(id);
  }

  /** Registers an old handler of this task. `done` resolves when the handler has ended. */
  add(id: string, done: Promise<void>): void {
    this.#handlers.set(id, (this.#handlers.get(id) ?? 0) + 1);
    void done.then(() => {
      const left = (this.#handlers.get(id) ?? 1) - 1;
      if (left > 0) return void this.#handlers.set(id, left);
      this.#handlers.delete(id);
      this.#ended();
    });
  }
}
