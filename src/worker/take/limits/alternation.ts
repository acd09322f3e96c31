/**
 * Divides a worker's slots in one queue between keyed and plain tasks of the same priority.
 *
 * *Keyed* tasks have a limit with a key, such as a customer, or a `ready` limit, and their keys are
 * served round-robin (`round-robin.ts`). All other tasks are *plain*, and start by age. The two
 * orders cannot be merged, so this rule chooses between them: while any keyed task is older than
 * the first plain one, the two kinds alternate. Otherwise the plain one starts. So a flood of
 * either kind does not hold up the other. Tasks that join a batch do not count.
 *
 * The *surplus* of a priority (`level`) is how many more slots keyed tasks have got. At 0 a keyed
 * task starts, which makes it 1. Then a plain one starts, which makes it 0 again.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { priorityTextOf } from "../../../task/keys/ready-keys.ts";
import type { KindAlternation, NextTask } from "../taking-source.ts";
import { areKeyed } from "./round-robin.ts";
import { limitsNeeded } from "./subqueue.ts";

/**
 * The position that keyed tasks report: after all plain tasks of their priority, because `z` sorts
 * after every age. They go earlier only if {@link Alternation.choose} prefers them.
 */
export function behindPlain(level: string): string {
  return `${level}z`;
}

interface AlternationDeps {
  /** The keyed task that is next in the round-robin. */
  keyed(): NextTask | undefined;
  /** The position of the oldest keyed task of a level. */
  oldestIn(level: string): string | undefined;
  /** Whether a plain task waits because one of its limits is exhausted. */
  isPlainBlocked(): boolean;
}

/** Alternates between the two kinds. */
export class Alternation implements KindAlternation {
  readonly #deps: AlternationDeps;
  readonly #surpluses = new Map<string, number>();
  /** Whether both kinds competed in the last `choose`. The `count` that follows it reads this. */
  #didBothCompete = false;

  constructor(deps: AlternationDeps) {
    this.#deps = deps;
  }

  /**
   * Returns `first`, the queue's first task, whose position is `order`, or the next keyed task if
   * that goes before it. When both kinds compete, a task that joins a batch goes first, and
   * otherwise the kind that has had fewer slots.
   */
  choose(
    first: NextTask | undefined,
    order: string,
    joinsBatch: (entry: ReadyEntry) => boolean,
  ): NextTask | undefined {
    this.#didBothCompete = false;
    const keyed = this.#deps.keyed();
    if (!keyed?.head) return first;
    const level = priorityTextOf(keyed.head.position);
    const isFirstKeyed = order === behindPlain(level);
    if (isFirstKeyed) return first;
    this.#didBothCompete = (this.#deps.oldestIn(level) ?? order) < order;
    if (!this.#didBothCompete || (first?.head && joinsBatch(first.head))) return first;
    return this.#surplusIn(level) <= 0 || joinsBatch(keyed.head) ? keyed : first;
  }

  /** Notes that the chosen task gets a slot. Returns a function that undoes this. */
  count(entry: ReadyEntry): () => void {
    const level = priorityTextOf(entry.position);
    const step = this.#surplusChange(level, areKeyed(limitsNeeded(entry)));
    this.#surpluses.set(level, this.#surplusIn(level) + step);
    return () => {
      this.#surpluses.set(level, this.#surplusIn(level) - step);
    };
  }

  #surplusIn(level: string): number {
    return this.#surpluses.get(level) ?? 0;
  }

  #surplusChange(level: string, isKeyed: boolean): number {
    if (this.#didBothCompete) return isKeyed ? 1 : -1;
    // Without competition, the surplus can only be worked off, by a plain task.
    if (isKeyed || this.#surplusIn(level) <= 0) return 0;
    // It is kept for a plain task that waits for a limit. Otherwise keyed tasks would get every
    // start of a limit that both kinds share.
    return this.#deps.isPlainBlocked() ? 0 : -1;
  }
}
