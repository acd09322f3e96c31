/** Counts what the steps of an attempt are doing now: functions that run, and their writes. */
export class RunningWork {
  readonly #failed: (error: unknown) => void;
  readonly #ended: () => void;
  #count = 0;

  /** `ended` is called whenever a piece of work no longer counts. */
  constructor(failed: (error: unknown) => void, ended: () => void) {
    this.#failed = failed;
    this.#ended = ended;
  }

  /** Whether there is any. */
  get isBusy(): boolean {
    return this.#count > 0;
  }

  /** Starts a piece of work, which counts until it has ended. */
  run(work: () => Promise<void>): void {
    this.#count += 1;
    work()
      .catch(this.#failed)
      .finally(() => this.#end());
  }

  /** Called by a piece of work that must not continue. Never settles. */
  abandon(): Promise<never> {
    this.#end();
    return new Promise(() => {});
  }

  #end(): void {
    this.#count -= 1;
    this.#ended();
  }
}
