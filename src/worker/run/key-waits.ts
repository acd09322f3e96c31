/**
 * Reports running tasks that are stuck because the app's codec keeps failing for their data, as
 * when an encryption key is missing. Nothing can be stored with such a task, so the worker's own
 * record lists it instead.
 *
 * The worker calls `failed` when the codec fails for a running task. A task is reported once it has
 * been failing for {@link REPORT_AFTER_MS}. It is dropped when its attempt ends, or when no failure
 * has come for {@link RECOVERED_MS}.
 */
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { KeyWaitsRecord } from "../../task/records/process-records.ts";

/** A shorter outage of a key service is not reported. */
const REPORT_AFTER_MS = 10_000;
/** Longer than a call of the codec that times out, and the pause before it. */
const RECOVERED_MS = 15_000;
/** The most task ids in a report. */
const NAMED_MAX = 10;

interface Wait {
  /** When the codec first failed for the task. */
  readonly at: number;
  readonly isReported: boolean;
  /** Cancels the timer that drops the task. */
  readonly cancel: CancelTimer;
}

/** Keeps count of the attempts of one worker that wait for a key. */
export class KeyWaits {
  /** Set by the worker. Gets the reported tasks when they change; `undefined` for none. */
  report: (waits: KeyWaitsRecord | undefined) => void = () => {};
  readonly #clock: Clock;
  /** By task, in the order in which they began. */
  readonly #waits = new Map<string, Wait>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The codec has failed for a running task, and will be called again. */
  failed(id: string): void {
    const now = this.#clock.now();
    const before = this.#waits.get(id);
    before?.cancel();
    const at = before?.at ?? now;
    const isReported = now - at >= REPORT_AFTER_MS;
    const cancel = this.#clock.after(RECOVERED_MS, () => this.ended(id));
    this.#waits.set(id, { at, isReported, cancel });
    if (isReported && !before?.isReported) this.#report();
  }

  /** The task no longer waits. */
  ended(id: string): void {
    const wait = this.#waits.get(id);
    if (!wait) return;
    wait.cancel();
    this.#waits.delete(id);
    if (wait.isReported) this.#report();
  }

  #report(): void {
    const waits = [...this.#waits].filter(([, { isReported }]) => isReported);
    const tasks = waits.slice(0, NAMED_MAX).map(([id]) => id);
    this.report(waits[0] && { at: waits[0][1].at, count: waits.length, tasks });
  }
}
