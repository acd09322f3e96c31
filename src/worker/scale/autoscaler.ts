/**
 * Chooses how many tasks a worker runs at once, between two bounds.
 *
 * After each sample of the host (`headroom-watch.ts`), it compares the slots that are wanted with
 * those in use, and resizes them ({@link nextCapacity}). After growth, the next take can be larger
 * at once. Shrinking stops no handler: nothing is taken until fewer handlers run than there are
 * slots.
 *
 * It starts at the lower bound. After a lost lease, the worker continues with the slots that it
 * has. If samples are late because the event loop is blocked, so are changes.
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

  /** Decides once more; `wanted`: tasks wait that could run if there were more slots. */
  step(sample: HostSample, wanted: boolean, worker: string): void {
    const from = this.#capacity.slots;
    const host = hostAllows(sample);
    const load = { now: this.#clock.monotonic(), used: this.#slots.takePeak(), wanted, host };
    this.#capacity = nextCapacity(this.#capacity, load, this.#bounds);
    const to = this.#capacity.slots;
    if (to === from) return;
    const why = to > from ? "tasks wait" : host === "fewer" ? "the host is full" : "not used";
    publish("etask:worker:resized", { worker, from, to, why });
    this.#slots.resize(to);
  }
}
