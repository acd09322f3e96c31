/** The time in ms, which is exactly the same in all processes of a machine. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/**
 * The network that some relays simulate. A step is half a round trip. If the link is stepped, all
 * that is sent during a step arrives when the next begins, so shorter computations add no time.
 */
export class Link {
  /** Its own, so that the programs behind several links do not all wake at the same moment. */
  readonly #origin = monotonicMs();
  readonly #busySteps = new Set<number>();
  #stepMs: number;
  #isStepped = false;

  constructor(roundTripMs: number) {
    this.#stepMs = roundTripMs / 2;
  }

  /** Applies to data that is sent from now on. */
  setDistance(roundTripMs: number, { stepped = false } = {}): void {
    this.#stepMs = roundTripMs / 2;
    this.#isStepped = stepped;
    this.#busySteps.clear();
  }

  /** Notes that something is sent at `at`, and returns when it arrives. */
  carry(at: number): number {
    if (!this.#isStepped) return at + this.#stepMs;
    this.#busySteps.add(this.#stepOf(at));
    return this.nextStepAt(at);
  }

  /** A moment just inside the step after that of `at`. */
  nextStepAt(at: number): number {
    return this.#origin + (this.#stepOf(at) + 1.001) * this.#stepMs;
  }

  /** The round trips between two moments. */
  trips(from: number, to: number): number {
    if (!this.#isStepped) return (to - from) / this.#stepMs / 2;
    return (this.#stepOf(to) - this.#stepOf(from)) / 2;
  }

  /** The same for a stepped link, without the steps in which nothing was sent. */
  busyTrips(from: number, to: number): number {
    const [first, end] = [this.#stepOf(from), this.#stepOf(to)];
    return [...this.#busySteps].filter((step) => step >= first && step < end).length / 2;
  }

  #stepOf(at: number): number {
    return Math.floor((at - this.#origin) / this.#stepMs);
  }
}
