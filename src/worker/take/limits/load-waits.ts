/**
 * If the next task of a line is not in memory, the tasks that it may have to precede wait for its
 * read. That read may fail, so they wait at most {@link WAIT_MS}. The time counts from the read,
 * which a full worker begins only when it has a free slot again.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { Turns } from "../turns/turns.ts";
import type { CachedLine } from "./line.ts";

/** Values are read for many lines at once, which takes longer. */
const WAIT_MS = { refill: 100, values: 1_000 };
/** Most keyed lines that are waited for after a take, because each pick looks at all of them. */
const EMPTIED_MAX = 64;
const UNTIL_READ_BEGINS = Number.POSITIVE_INFINITY;

/** The waits for the lines of one queue. */
export class LoadWaits {
  readonly #clock: Clock;
  readonly #alarm: Pick<Turns, "wakeAt">;
  /** Lines whose cached tasks are all taken, and which may have more. */
  readonly #emptied = new Set<CachedLine>();

  constructor(clock: Clock, alarm: Pick<Turns, "wakeAt">) {
    this.#clock = clock;
    this.#alarm = alarm;
  }

  /** Notes that this worker or another has taken a cached task of a line. */
  takenFrom(line: CachedLine): void {
    const { size, complete } = line.feed.window;
    if (size > 0 || complete || (line.isKeyed && this.#emptied.size >= EMPTIED_MAX)) return;
    this.#emptied.add(line);
    line.waitUntil = UNTIL_READ_BEGINS;
  }

  /** Notes that a line is next, although only the keys of its tasks were read. */
  reached(line: CachedLine): void {
    line.waitUntil ??= UNTIL_READ_BEGINS;
    if (line.keysOnly?.isReading) this.readBegins(line);
  }

  readBegins(line: CachedLine): void {
    if (line.waitUntil !== UNTIL_READ_BEGINS) return;
    line.waitUntil = this.#clock.monotonic() + (line.keysOnly ? WAIT_MS.values : WAIT_MS.refill);
    this.#alarm.wakeAt(line.waitUntil);
  }

  end(line: CachedLine): void {
    this.#emptied.delete(line);
    line.waitUntil = undefined;
  }

  /** Whether others wait for this line. If so, the worker is woken when that time runs out. */
  isAwaited({ waitUntil }: CachedLine): boolean {
    if (waitUntil === undefined || waitUntil <= this.#clock.monotonic()) return false;
    this.#alarm.wakeAt(waitUntil);
    return true;
  }

  /** The position from which tasks wait for emptied lines. */
  get firstPosition(): string | undefined {
    let first: string | undefined;
    for (const line of this.#emptied) {
      const { knownBefore, size } = line.feed.window;
      if (size > 0 || knownBefore === undefined || !this.isAwaited(line)) {
        this.end(line);
        continue;
      }
      // A keyed line has just been served, so it precedes only lower priorities.
      const position = line.isKeyed ? `${readyLevel(knownBefore)}~` : knownBefore;
      if (first === undefined || position < first) first = position;
    }
    return first;
  }
}
