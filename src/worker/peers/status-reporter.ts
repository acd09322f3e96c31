/**
 * Keeps three fields of a worker's record in the store up to date:
 *
 * - `concurrency`: its number of slots.
 * - `hanging`: the slots of handlers that go on after their attempts have ended.
 * - `room`: the host's headroom, that is, whether it has spare capacity for idle tasks.
 *
 * A change of the slots is passed to `presence.ts` at once. But the load of a host changes all the
 * time, and every worker reads every change of a record. Headroom matters only to idle tasks, so a
 * worker that has seen none reports it once a minute at most.
 */
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { HeadroomWatch } from "../../host/headroom/headroom-watch.ts";
import type { Slots } from "../take/slots.ts";
import type { Presence } from "./presence.ts";

const HEADROOM_PAUSE_MS = 60_000;

interface StatusDeps {
  readonly clock: Clock;
  readonly worker: string;
  /** Writes the worker's record. */
  readonly presence: Pick<Presence, "change">;
  /** The latest measurement (`record`), and the reasons why the host has no headroom. */
  readonly headroom: Pick<HeadroomWatch, "record" | "obstacles">;
  readonly slots: Pick<Slots, "capacity" | "hanging">;
  hasSeenIdleTask(): boolean;
  headroomChanged(): void;
}

/** Reports the slots and the headroom of one worker. */
export class StatusReporter {
  readonly #deps: StatusDeps;
  /** The summary of the headroom at the last update. */
  #headroomSummary: string;
  #reported: { readonly headroom: string; readonly capacity: number; readonly hanging: number };
  #headroomReportedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: StatusDeps) {
    this.#deps = deps;
    this.#headroomSummary = this.#summarizeHeadroom();
    this.#reported = { headroom: this.#headroomSummary, capacity: deps.slots.capacity, hanging: 0 };
  }

  /** Whether the number of hanging slots has changed since the last report. */
  get lacksHanging(): boolean {
    return this.#deps.slots.hanging !== this.#reported.hanging;
  }

  /** Call this after each sample of the host and whenever the number of slots may have changed. */
  update(): void {
    const { worker, headroom, slots } = this.#deps;
    const before = this.#headroomSummary;
    this.#headroomSummary = this.#summarizeHeadroom();
    const haveSlotsChanged = slots.capacity !== this.#reported.capacity || this.lacksHanging;
    if (haveSlotsChanged || this.#isHeadroomDue()) this.#report();
    if (this.#headroomSummary === before) return;
    if (headroom.record) publish("etask:worker:room", { worker, ...headroom.record });
    this.#deps.headroomChanged();
  }

  #isHeadroomDue(): boolean {
    const { clock, hasSeenIdleTask } = this.#deps;
    if (this.#headroomSummary === this.#reported.headroom) return false;
    return hasSeenIdleTask() || clock.monotonic() >= this.#headroomReportedAt + HEADROOM_PAUSE_MS;
  }

  #report(): void {
    const { clock, presence, headroom, slots } = this.#deps;
    const { capacity, hanging } = slots;
    const { record } = headroom;
    if (this.#headroomSummary !== this.#reported.headroom)
      this.#headroomReportedAt = clock.monotonic();
    this.#reported = { headroom: this.#headroomSummary, capacity, hanging };
    presence.change({
      concurrency: capacity,
      hanging: hanging || undefined,
      ...(record && { room: record }),
    });
  }

  /**
   * Whether there is headroom and why not, as a string for comparison. It leaves out the measured
   * values, so that these alone cause no report.
   */
  #summarizeHeadroom(): string {
    const { record, obstacles } = this.#deps.headroom;
    return [record?.idle, ...obstacles].join();
  }
}
