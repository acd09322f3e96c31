/**
 * Keeps a worker's record under `worker/{worker}` up to date. Other workers and diagnostic commands
 * read it to learn such things as the worker's number of slots.
 *
 * The first change is written at once. Further changes are merged and written at most every
 * {@link PAUSE_MS}. Without changes, nothing is written.
 *
 * The writes go through the worker's session, which owns the leased key. It repeats a failed write,
 * and guards each one so that none brings the key back after the lease has ended. A late write does
 * no harm, because the record only informs, and no task's outcome depends on it.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { Session } from "../../coordination/session.ts";
import type { WorkerRecord } from "../../task/records/process-records.ts";
import { encodeRecord } from "../../task/records/records.ts";

const PAUSE_MS = 3_000;

/** The fields of a worker's record that may change; `WorkerRecord` explains them. */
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
  #lastSent: WorkerRecord;
  /** Set during the pause after a write. */
  #cancelPause: CancelTimer | undefined;
  #ended = false;

  /** `record` is the one with which the session was opened. */
  constructor(runtime: Runtime, session: Session, record: WorkerRecord) {
    this.#runtime = runtime;
    this.#session = session;
    this.#record = record;
    this.#lastSent = record;
  }

  /** Applies a change, and writes it now or at the end of the current pause. */
  change(change: PresenceChange): void {
    this.#record = { ...this.#record, ...change };
    if (!this.#cancelPause) this.#write();
  }

  /** Applies a change that other workers wait for, and writes it even during a pause. */
  changeNow(change: PresenceChange): void {
    this.#record = { ...this.#record, ...change };
    this.#write();
  }

  /** Stops all further writes. */
  end(): void {
    this.#ended = true;
    this.#cancelPause?.();
  }

  #write(): void {
    const record = this.#record;
    this.#cancelPause?.();
    this.#cancelPause = undefined;
    if (this.#ended || record === this.#lastSent) return;
    this.#lastSent = record;
    const written = this.#session.put(encodeRecord(record)).catch((error: unknown) => {
      // A write that fails because the session has ended, as after a restore, needs no report.
      if (this.#ended || this.#session.lost.aborted) return;
      publish("etask:loop:failed", { loop: "presence", error });
    });
    // The pause starts now; a write still in flight at its end is awaited first.
    this.#cancelPause = this.#runtime.clock.after(PAUSE_MS, () => {
      written.then(() => this.#write());
    });
  }
}
