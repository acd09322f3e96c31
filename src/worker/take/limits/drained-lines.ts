/**
 * Lines whose known tasks are all taken, and which may have more.
 *
 * Tasks of a lower priority wait for the next read of such a line. If it is plain, so do younger
 * ones. They wait for only one read, and only briefly, because it may fail or find nothing.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { SharedLine } from "../turns/line-choice.ts";
import type { Turns } from "../turns/turns.ts";

const READ_WAIT_MS = 100;
/** Each pick looks at all of them. */
const LINES_MAX = 64;

/** Such lines in one queue. */
export class DrainedLines {
  readonly #clock: Clock;
  readonly #turns: Pick<Turns, "wakeAt">;
  /** The monotonic time at which each wait ends; `undefined` until the read begins. */
  readonly #deadlines = new Map<SharedLine, number | undefined>();

  constructor(clock: Clock, turns: Pick<Turns, "wakeAt">) {
    this.#clock = clock;
    this.#turns = turns;
  }

  /** Notes that this worker or another has taken a known task of a line. */
  takenFrom(line: SharedLine): void {
    const { size, complete } = line.feed.window;
    const hasRoom = !line.isKeyed || this.#deadlines.size < LINES_MAX;
    if (size === 0 && !complete && hasRoom) this.#deadlines.set(line, undefined);
  }

  /** Notes that all of them are being read. */
  reading(): void {
    for (const [line, deadline] of this.#deadlines) {
      this.#deadlines.set(line, deadline ?? this.#clock.monotonic() + READ_WAIT_MS);
    }
  }

  delete(line: SharedLine): void {
    this.#deadlines.delete(line);
  }

  /** The position from which tasks have to wait. The worker is woken when a wait runs out. */
  firstUnread(): string | undefined {
    let first: string | undefined;
    for (const [line, deadline] of this.#deadlines) {
      const { knownBefore, size } = line.feed.window;
      const isOver = deadline !== undefined && deadline <= this.#clock.monotonic();
      if (isOver || size > 0 || knownBefore === undefined) {
        this.delete(line);
        continue;
      }
      if (deadline !== undefined) this.#turns.wakeAt(deadline);
      const unread = line.isKeyed ? `${readyLevel(knownBefore)}~` : knownBefore;
      if (first === undefined || unread < first) first = unread;
    }
    return first;
  }
}
