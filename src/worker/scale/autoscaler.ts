/**
 * Adjusts the number of a worker's slots to its load, between two bounds.
 *
 * The worker calls `step` after each measurement of its host (`headroom-watch.ts`), and
 * {@link nextCapacity} decides: more slots while tasks wait and the host has spare resources, fewer
 * if slots are unused or the host is overloaded. New slots are usable at once. Shrinking stops no
 * handler: the worker takes no task until fewer handlers run than there are slots.
 *
 * A worker starts at the lower bound, and keeps its number of slots after a lost lease. If a
 * blocked event loop delays the measurements, it delays the changes too.
 */

import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { HostSample } from "../../host/meter/host-meter.ts";
import type { Slots } from "../take/slots.ts";
import { type Capacity, hostAllows, nextCapacity, type ScaleBounds } from "./next-capacity.ts";

/** Resizes the slots of one worker. */
export class Autoscaler {
  readonly #slots: Slots;
  readonly #bounds: ScaleBounds;
  readonly #clock: Clock;
  #capacity: Capacity;

  constructor(slots: Slots, bounds: ScaleBounds, clock: Clock) {
    this.#slots = slots;
    this.#bounds = bounds;
    this.#clock = clock;
    this.#capacity = { slots: slots.capacity, peak: 0, peakSince: clock.monotonic() };
  }

  /** Resizes the slots if needed. `wanted`: tasks wait that could run if there were more slots. */
  step(sample: HostSample, wanted: boolean, worker: string): void {
    const from = this.#capacity.slots;
    const host = hostAllows(sample);
    // `takePeak` returns the most slots that were in use since the previous step.
    const load = { now: this.#clock.monotonic(), used: this.#slots.takePeak(), wanted, host };
    this.#capacity = nextCapacity(this.#capacity, load, this.#bounds);
    const to = this.#capacity.slots;
    if (to === from) return;
    const why = to > from ? "tasks wait" : host === "fewer" ? "the host is full" : "not used";
    publish("etask:worker:resized", { worker, from, to, why });
    this.#slots.resize(to);
  }
}
