import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { ChosenTask } from "../arbiter/subqueue-choice.ts";
import type { BlockedSubqueues } from "./blocked-subqueues.ts";
import type { CachedSubqueue, Subqueue, SubqueueState } from "./subqueue.ts";

/** The task to take next, with its subqueue and the position of that. */
export interface NextChoice extends ChosenTask {
  readonly subqueue: CachedSubqueue;
  readonly position: string;
}

/** Subqueues by their state and position. */
export class SubqueueIndex<Item extends Subqueue> {
  readonly ready: OrderedMap<Item> = new OrderedMap();
  readonly blocked: BlockedSubqueues<Item>;
  /** Number of subqueues in the state `reloading`. */
  reloading = 0;
  /** The result of the last search for a task, until something changes. */
  next: NextChoice | "none" | undefined;

  constructor(blocked: BlockedSubqueues<Item>) {
    this.blocked = blocked;
  }

  /** The first subqueue that is ready, or whose semaphore may have a permit again. */
  get first(): Item | undefined {
    const ready = this.ready.first;
    const unblocked = this.blocked.first;
    return (unblocked && !(ready && ready[0] <= unblocked[0]) ? unblocked : ready)?.[1];
  }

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
