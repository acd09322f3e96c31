/**
 * Samples the host once a second for all workers and agents of a process, so that many of them cost
 * no more readings and timers than one. The first listener opens the meter and starts the timer,
 * and the last one closes both.
 *
 * Each listener still gets its own view of a reading. The load of this process is left out only for
 * those that run idle tasks; for the others it counts, as any other load does.
 */
import { onAbort } from "../../base/async/aborted.ts";
import type { Clock } from "../../base/time/clock.ts";
import { type HostMeter, type HostSample, withOwnLoad } from "./host-meter.ts";

/** The time between two samples. */
const SAMPLE_MS = 1_000;

/** A worker or agent that receives samples. */
export interface SampleListener {
  /** Asked once before each sample: whether to leave out the load of this process. */
  exceptsOwn(): boolean;
  /** `isEarly`: the listener was added less than a second ago. */
  sampled(sample: HostSample, isEarly: boolean): void;
}

/** Opens the meter of a sampler. Listeners share one if they have the same function and clock. */
export type OpenMeter = (clock: Clock) => HostMeter;

/** The running samplers. */
const SAMPLERS = new Set<HostSampler>();

/**
 * Passes samples to `listener` until `signal` aborts. The first comes within a second. Rejects if
 * the meter or this listener throws.
 */
export async function sampleHost(
  clock: Clock,
  openMeter: OpenMeter,
  listener: SampleListener,
  signal: AbortSignal,
): Promise<void> {
  if (signal.aborted) return;
  const running = [...SAMPLERS].find((each) => each.clock === clock && each.open === openMeter);
  const sampler = running ?? new HostSampler(clock, openMeter);
  let stopListening = () => {};
  try {
    await new Promise<void>((resolve, reject) => {
      sampler.add(listener, reject);
      stopListening = onAbort(signal, () => {
        sampler.remove(listener);
        resolve();
      });
    });
  } finally {
    stopListening();
  }
}

/** One meter and one timer. It is in `SAMPLERS` until its last listener has left. */
class HostSampler {
  readonly clock: Clock;
  readonly open: OpenMeter;
  readonly #meter: HostMeter;
  /** The listeners, each with the function that tells it of an error. */
  readonly #listeners = new Map<SampleListener, (error: unknown) => void>();
  /** The listeners that were added after the current second had begun. */
  readonly #newcomers = new Set<SampleListener>();
  readonly #stop = new AbortController();

  constructor(clock: Clock, open: OpenMeter) {
    this.clock = clock;
    this.open = open;
    this.#meter = open(clock);
    SAMPLERS.add(this);
    this.#run().catch((error) => {
      for (const listener of this.#listeners.keys()) this.#fail(listener, error);
    });
  }

  add(listener: SampleListener, fail: (error: unknown) => void): void {
    if (this.#listeners.size > 0) this.#newcomers.add(listener);
    this.#listeners.set(listener, fail);
  }

  remove(listener: SampleListener): void {
    this.#newcomers.delete(listener);
    if (!this.#listeners.delete(listener) || this.#listeners.size > 0) return;
    SAMPLERS.delete(this);
    this.#stop.abort();
    this.#meter.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    for (;;) {
      await this.clock.sleep(SAMPLE_MS, signal);
      if (signal.aborted) return;
      this.#sample();
    }
  }

  #sample(): void {
    const listeners = [...this.#listeners.keys()];
    const excepting = new Set(listeners.filter((listener) => listener.exceptsOwn()));
    const sample = this.#meter.sample(excepting.size > 0);
    const whole = excepting.size > 0 ? withOwnLoad(sample) : sample;
    for (const listener of listeners) {
      if (!this.#listeners.has(listener)) continue;
      try {
        const isEarly = this.#newcomers.delete(listener);
        listener.sampled(excepting.has(listener) ? sample : whole, isEarly);
      } catch (error) {
        this.#fail(listener, error);
      }
    }
  }

  #fail(listener: SampleListener, error: unknown): void {
    this.#listeners.get(listener)?.(error);
    this.remove(listener);
  }
}
