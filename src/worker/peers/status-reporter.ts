/**
 * Keeps the slots of a worker and the state of its host up to date in the worker's record.
 *
 * Every worker reads every change of a record, and the load of a host changes all the time. That
 * matters only to idle tasks, so a worker that has seen none reports it once a minute at most.
 */
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { HeadroomWatch } from "../../host/headroom/headroom-watch.ts";
import type { Slots } from "../take/slots.ts";
import type { Presence } from "./presence.ts";

const UNNEEDED_PAUSE_MS = 60_000;

interface StatusDeps {
  readonly clock: Clock;
  readonly worker: string;
  readonly presence: Pick<Presence, "change">;
  readonly headroom: Pick<HeadroomWatch, "record" | "obstacles">;
  readonly slots: Pick<Slots, "capacity" | "hanging">;
  hasSeenIdleTask(): boolean;
  headroomChanged(): void;
}

/** The reports of one life of a worker. */
export class StatusReporter {
  readonly #deps: StatusDeps;
  /** The state of the host at the last update. */
  #headroom: string;
  #reported: { readonly headroom: string; readonly capacity: number; readonly hanging: number };
  #headroomReportedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: StatusDeps) {
    this.#deps = deps;
    this.#headroom = this.#currentHeadroom();
    this.#reported = { headroom: this.#headroom, capacity: deps.slots.capacity, hanging: 0 };
  }

  /** Whether the number of hanging slots has changed since the last report. */
  get lacksHanging(): boolean {
    return this.#deps.slots.hanging !== this.#reported.hanging;
  }

  /** Call this after each sample of the host and whenever the number of slots may have changed. */
  update(): void {
    const { worker, headroom, slots } = this.#deps;
    const before = this.#headroom;
    this.#headroom = this.#currentHeadroom();
    const lacksSlots = slots.capacity !== this.#reported.capacity || this.lacksHanging;
    if (lacksSlots || this.#isHeadroomDue()) this.#report();
    if (this.#headroom === before) return;
    if (headroom.record) publish("etask:worker:room", { worker, ...headroom.record });
    this.#deps.headroomChanged();
  }

  #isHeadroomDue(): boolean {
    const { clock, hasSeenIdleTask } = this.#deps;
    if (this.#headroom === this.#reported.headroom) return false;
    return hasSeenIdleTask() || clock.monotonic() >= this.#headroomReportedAt + UNNEEDED_PAUSE_MS;
  }

  #report(): void {
    const { clock, presence, headroom, slots } = this.#deps;
    const { capacity, hanging } = slots;
    const { record } = headroom;
    if (this.#headroom !== this.#reported.headroom) this.#headroomReportedAt = clock.monotonic();
    this.#reported = { headroom: this.#headroom, capacity, hanging };
    presence.change({
      concurrency: capacity,
      hanging: hanging || undefined,
      ...(record && { room: record }),
    });
  }

  /** Leaves out measured values, so these alone cause no report. */
  #currentHeadroom(): string {
    const { record, obstacles } = this.#deps.headroom;
    return [record?.idle, ...obstacles].join();
  }
}
