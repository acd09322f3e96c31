import type { Clock } from "../../../base/time/clock.ts";
import type { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { BlockedLines } from "./blocked-lines.ts";

/** Pool name for lines that may continue, but not soon. No real pool has it. */
const BEHIND = "";

interface Place<Line> {
  readonly line: Line;
  readonly pool: string;
  readonly order: string;
  readonly map: OrderedMap<Line>;
}

/**
 * Lines of which a worker knows only the position and the pool that they wait for, because there
 * are too many. So each line gets its turn, and 100,000 of them cost little. A position may be
 * outdated by the time the line comes near; then the line is read.
 */
export class FarLines<Line extends { readonly key: string }> {
  readonly #places = new Map<string, Place<Line>>();
  readonly #aside: BlockedLines<Line>;

  /** `changed` is called when a line may continue because time has passed. */
  constructor(clock: Clock, changed: () => void) {
    this.#aside = new BlockedLines(clock, changed);
  }

  /** The line with this key. */
  get(key: string): Line | undefined {
    return this.#places.get(key)?.line;
  }

  /** Adds a line that waits for a pool. Without a pool, the line may continue. */
  put(order: string, line: Line, pool: string = BEHIND): void {
    const map = this.#aside.put(pool, order, line);
    this.#places.set(line.key, { line, pool, order, map });
    if (pool === BEHIND) this.#aside.room(BEHIND);
  }

  /** Moves a line forward if `order`, the position of a new task in it, is before its own. */
  sooner(key: string, order: string): void {
    const place = this.#places.get(key);
    if (!place || place.order <= order) return;
    const { line, pool, map } = place;
    const isOpen = !this.#aside.waitsFor(pool);
    map.delete(place.order);
    this.put(order, line, pool);
    if (isOpen) this.#aside.room(pool);
  }

  /** Position of the first line that may continue. */
  get firstOrder(): string | undefined {
    return this.#aside.first?.[0];
  }

  /** Removes and returns that line. */
  takeFirst(): Line | undefined {
    const [order, line] = this.#aside.first ?? [];
    if (order === undefined || !line) return undefined;
    this.#places.get(line.key)?.map.delete(order);
    this.#places.delete(line.key);
    return line;
  }

  /** Whether a line can continue only when a permit of this pool is given back. */
  waitsFor(pool: string): boolean {
    return this.#aside.waitsFor(pool);
  }

  /**
   * Notes that a pool may have a permit again; `undefined`: any pool. Returns whether lines wait.
   */
  room(pool: string | undefined): boolean {
    return this.#aside.room(pool);
  }

  /** See {@link BlockedLines.wakeAt}. */
  wakeAt(pool: string, until: number, ms: number): void {
    this.#aside.wakeAt(pool, until, ms);
  }

  /** Cancels all pending work. */
  end(): void {
    this.#aside.end();
  }
}
