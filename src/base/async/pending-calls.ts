/** Counts calls in progress, so that a shutdown can wait for them. */
export class PendingCalls {
  #count = 0;
  #drained: PromiseWithResolvers<void> | undefined;

  get count(): number {
    return this.#count;
  }

  /** Counts one call, until {@link end}. Cheaper than {@link track} in an async function. */
  begin(): void {
    this.#count += 1;
  }

  readonly end = (): void => {
    this.#count -= 1;
    if (this.#count > 0) return;
    this.#drained?.resolve();
    this.#drained = undefined;
  };

  /** Counts a call until it has settled. */
  track<T>(call: Promise<T>): Promise<T> {
    this.begin();
    return call.finally(this.end);
  }

  /** Resolves when no call is in progress; `undefined` if there is none now. */
  drained(): Promise<void> | undefined {
    if (this.#count === 0) return undefined;
    this.#drained ??= Promise.withResolvers();
    return this.#drained.promise;
  }
}
