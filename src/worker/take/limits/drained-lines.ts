/**
 * Plain lines whose known tasks this worker has all taken, and which may have more.
 *
 * Later tasks wait for the next read of such a line, so that its tasks keep their place by age.
 * They wait for only one read, and only briefly, because it may fail or find nothing to start.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyWindow } from "../ready-window.ts";
import type { Turns } from "../turns/turns.ts";

const READ_WAIT_MS = 100;

/** The windows of such lines in one queue. */
export class DrainedLines {
  readonly #clock: Clock;
  readonly #turns: Pick<Turns, "wakeAt">;
  /** The monotonic time at which each wait ends; `undefined` until the read begins. */
  readonly #deadlines = new Map<ReadyWindow, number | undefined>();

  constructor(clock: Clock, turns: Pick<Turns, "wakeAt">) {
    this.#clock = clock;
    this.#turns = turns;
  }

  /** Notes that a task was taken from the window of a plain line. */
  tookFrom(window: ReadyWindow): void {
    if (window.size === 0 && !window.complete) this.#deadlines.set(window, undefined);
  }

  /** Notes that all of them are being read. */
  reading(): void {
    for (const [window, deadline] of this.#deadlines) {
      this.#deadlines.set(window, deadline ?? this.#clock.monotonic() + READ_WAIT_MS);
    }
  }

  delete(window: ReadyWindow): void {
    this.#deadlines.delete(window);
  }

  /** The position from which tasks have to wait. The worker is woken when a wait runs out. */
  firstUnread(): string | undefined {
    let first: string | undefined;
    for (const [window, deadline] of this.#deadlines) {
      const { knownBefore, size } = window;
      const isOver = deadline !== undefined && deadline <= this.#clock.monotonic();
      if (isOver || size > 0 || knownBefore === undefined) {
        this.delete(window);
        continue;
      }
      if (deadline !== undefined) this.#turns.wakeAt(deadline);
      if (first === undefined || knownBefore < first) first = knownBefore;
    }
    return first;
  }
}
