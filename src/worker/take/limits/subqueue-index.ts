/**
 * Keeps subqueues sorted by state and position (`subqueue.ts`), so that a worker quickly finds the
 * one to start a task from.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { ChosenTask } from "../arbiter/subqueue-choice.ts";
import { BlockedSubqueues } from "./blocked-subqueues.ts";
import type { CachedSubqueue, Subqueue, SubqueueState } from "./subqueue.ts";

/** The task to take next, with its subqueue and that subqueue's position. */
export interface NextChoice extends ChosenTask {
  readonly subqueue: CachedSubqueue;
  readonly position: string;
}

/** Subqueues by their state and position. */
export class SubqueueIndex<Item extends Subqueue> {
  /** The ready subqueues, by position. */
  readonly ready: OrderedMap<Item> = new OrderedMap();
  readonly blocked: BlockedSubqueues<Item>;
  /** The number of subqueues that were evicted from memory and are being read again. */
  reloading = 0;
  /** The cached result of the last search for a task; `undefined` after any change. */
  next: NextChoice | "none" | undefined;

  constructor(clock: Clock, onUnblocked: (due?: readonly string[]) => void) {
    this.blocked = new BlockedSubqueues(clock, onUnblocked);
  }

  /** Roughly how many subqueues may be able to start a task. */
  get startableCount(): number {
    return this.ready.size + this.blocked.unblockedCount;
  }

  /** The first subqueue that is ready, or whose semaphore may have a permit again. */
  get first(): Item | undefined {
    const ready = this.ready.first;
    // Both are pairs of a position and a subqueue. The smaller position wins.
    const unblocked = this.blocked.first;
    return (unblocked && !(ready && ready[0] <= unblocked[0]) ? unblocked : ready)?.[1];
  }

  /** Gives a subqueue a new state, and files it accordingly. */
  move(subqueue: Item, state: SubqueueState): void {
    const old = subqueue.state;
    if (old.name === "ready") this.ready.delete(old.position);
    else if (old.name === "blocked") this.blocked.delete(old.semaphore, old.position);
    else if (old.name === "reloading") this.reloading -= 1;

    if (state.name === "ready") this.ready.set(state.position, subqueue);
    else if (state.name === "blocked") this.blocked.put(state.semaphore, state.position, subqueue);
    else if (state.name === "reloading") this.reloading += 1;

    subqueue.state = state;
    this.next = undefined;
  }
}
