/**
 * Keeps a worker's record under `worker/{worker}` up to date.
 *
 * The key is attached to the session's lease and every put is guarded by the session, so nothing
 * can bring it back once it is gone. Changes are written at most every {@link PAUSE_MS}, each time
 * with the latest values; without changes nothing is written. The session repeats a failed write:
 * the changes only inform, and no outcome depends on them.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { Session } from "../../coordination/session.ts";
import type { WorkerRecord } from "../../task/records/member-records.ts";
import { encodeRecord } from "../../task/records/records.ts";

const PAUSE_MS = 3_000;

/** The fields of a worker's record that may change. */
export type PresenceChange = Partial<
  Pick<
    WorkerRecord,
    "concurrency" | "room" | "hanging" | "obstacle" | "awake" | "handoffs" | "outcomes" | "keyWaits"
  >
>;

/** Writes the changes to one worker's record. */
export class Presence {
  readonly #runtime: Runtime;
  readonly #session: Session;
  #record: WorkerRecord;
  #written: WorkerRecord;
  #waiting: CancelTimer | undefined;
  #ended = false;

  /** `record` is the one with which the session was opened. */
  constructor(runtime: Runtime, session: Session, record: WorkerRecord) {
    this.#runtime = runtime;
    this.#session = session;
    this.#record = record;
    this.#written = record;
  }

  /** Takes a change, and writes it now or at the end of the current pause. */
  change(change: PresenceChange): void {
    this.#record = { ...this.#record, ...change };
    if (!this.#waiting) this.#write();
  }

  /** Takes a change that other workers wait for, and writes it without a pause. */
  changeNow(change: PresenceChange): void {
    this.#record = { ...this.#record, ...change };
    this.#write();
  }

  end(): void {
    this.#ended = true;
    this.#waiting?.();
  }

  #write(): void {
    const record = this.#record;
    this.#waiting?.();
    this.#waiting = undefined;
    if (this.#ended || record === this.#written) return;
    this.#written = record;
    const written = this.#session.put(encodeRecord(record)).catch((error: unknown) => {
      // The end of the session, as after a restore, is reported already.
      if (this.#ended || this.#session.lost.aborted) return;
      publish("etask:loop:failed", { loop: "presence", error });
    });
    // The pause starts now; a write still in flight at its end is awaited first.
    this.#waiting = this.#runtime.clock.after(PAUSE_MS, () => {
      written.then(() => this.#write());
    });
  }
}
