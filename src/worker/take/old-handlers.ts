/**
 * The tasks whose handlers still run in this worker from before the store lost writes, as in a
 * restore. The store may have forgotten their takes and permits, and show them as waiting. Each
 * handler was told to stop, but until it has, the worker leaves its task to others.
 */
export class OldHandlers {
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

  /** `done` resolves when the handler has ended. */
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
