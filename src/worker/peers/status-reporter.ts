/**
 * Keeps the slots of a worker and the state of its host up to date in the worker's record.
 *
 * Every worker reads every change of a record, and the load of a host changes all the time. That
 * matters only to idle tasks, so a worker that has seen none reports it once a minute at most.
 */
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { RoomWatch } from "../../host/room/room-watch.ts";
import type { Slots } from "../take/slots.ts";
import type { Presence } from "./presence.ts";

const UNNEEDED_PAUSE_MS = 60_000;

/** Dependencies of a {@link StatusReporter}. */
interface StatusDeps {
  readonly clock: Clock;
  readonly worker: string;
  readonly presence: Pick<Presence, "change">;
  readonly room: Pick<RoomWatch, "record" | "obstacles">;
  readonly slots: Pick<Slots, "capacity" | "hanging">;
  hasSeenIdleTask(): boolean;
  roomChanged(): void;
}

/** The reports of one life of a worker. */
export class StatusReporter {
  readonly #deps: StatusDeps;
  /** The state of the host at the last update. */
  #room: string;
  #reported: { readonly room: string; readonly capacity: number; readonly hanging: number };
  #roomReportedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: StatusDeps) {
    this.#deps = deps;
    this.#room = this.#currentRoom();
    this.#reported = { room: this.#room, capacity: deps.slots.capacity, hanging: 0 };
  }

  /** Whether the number of hanging slots has changed since the last report. */
  get lacksHanging(): boolean {
    return this.#deps.slots.hanging !== this.#reported.hanging;
  }

  /** Call this after each sample of the host and whenever the number of slots may have changed. */
  update(): void {
    const { worker, room, slots } = this.#deps;
    const before = this.#room;
    this.#room = this.#currentRoom();
    const lacksSlots = slots.capacity !== this.#reported.capacity || this.lacksHanging;
    if (lacksSlots || this.#isRoomDue()) this.#report();
    if (this.#room === before) return;
    if (room.record) publish("etask:worker:room", { worker, ...room.record });
    this.#deps.roomChanged();
  }

  #isRoomDue(): boolean {
    const { clock, hasSeenIdleTask } = this.#deps;
    if (this.#room === this.#reported.room) return false;
    return hasSeenIdleTask() || clock.monotonic() >= this.#roomReportedAt + UNNEEDED_PAUSE_MS;
  }

  #report(): void {
    const { clock, presence, room, slots } = this.#deps;
    const { capacity, hanging } = slots;
    const { record } = room;
    if (this.#room !== this.#reported.room) this.#roomReportedAt = clock.monotonic();
    this.#reported = { room: this.#room, capacity, hanging };
    presence.change({
      concurrency: capacity,
      hanging: hanging || undefined,
      ...(record && { room: record }),
    });
  }

  /** Leaves out measured values, so these alone cause no report. */
  #currentRoom(): string {
    const { record, obstacles } = this.#deps.room;
    return [record?.idle, ...obstacles].join();
  }
}
