/**
 * Divides a worker's starts in one queue between keyed and plain tasks of the same priority.
 *
 * Keyed tasks have a limit with a key or with `ready`, and are served round-robin
 * (`round-robin.ts`). All others are plain, and start by age. While any keyed task is older than
 * the first plain one, the two kinds alternate, so a flood of either does not hold up the other.
 * Otherwise the plain one starts.
 *
 * Only slots are counted, so a task that joins a batch does not count.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { levelOf } from "../../../task/keys/ready-keys.ts";
import { openLimits } from "../../../task/records/index-entries.ts";
import type { KindAlternation, NextTask } from "../taking-source.ts";
import { areKeyed } from "./round-robin.ts";

/** The position of keyed tasks unless they are next: after all plain tasks of their priority. */
export function behindPlain(level: string): string {
  return `${level}z`;
}

/** What an {@link Alternation} needs of a queue's subqueues. */
interface AlternationDeps {
  /** The keyed task that is next in the round-robin. */
  keyed(): NextTask | undefined;
  /** The position of the oldest keyed task of a level. */
  oldestIn(level: string): string | undefined;
  /** Whether a plain task waits for a permit. */
  isPlainBlocked(): boolean;
}

/** Alternates between the two kinds. */
export class Alternation implements KindAlternation {
  readonly #deps: AlternationDeps;
  /** How many more slots keyed tasks have got than plain ones, by priority level. */
  readonly #surpluses = new Map<string, number>();
  /** Whether the last choice was between both kinds. */
  #isContested = false;

  constructor(deps: AlternationDeps) {
    this.#deps = deps;
  }

  choose(
    first: NextTask | undefined,
    order: string,
    joinsBatch: (entry: ReadyEntry) => boolean,
  ): NextTask | undefined {
    this.#isContested = false;
    const keyed = this.#deps.keyed();
    if (!keyed?.head) return first;
    const level = levelOf(keyed.head.position);
    if (order === behindPlain(level)) return first;
    this.#isContested = (this.#deps.oldestIn(level) ?? order) < order;
    if (!this.#isContested || (first?.head && joinsBatch(first.head))) return first;
    return this.#surplusIn(level) <= 0 || joinsBatch(keyed.head) ? keyed : first;
  }

  count({ record, position }: ReadyEntry): () => void {
    const level = levelOf(position);
    const step = this.#stepOf(level, areKeyed(openLimits(record, record)));
    this.#surpluses.set(level, this.#surplusIn(level) + step);
    return () => {
      this.#surpluses.set(level, this.#surplusIn(level) - step);
    };
  }

  #surplusIn(level: string): number {
    return this.#surpluses.get(level) ?? 0;
  }

  #stepOf(level: string, isKeyed: boolean): number {
    if (this.#isContested) return isKeyed ? 1 : -1;
    // A blocked plain task stays next, or keyed tasks would get every permit of a shared limit.
    return isKeyed || this.#surplusIn(level) <= 0 || this.#deps.isPlainBlocked() ? 0 : -1;
  }
}
