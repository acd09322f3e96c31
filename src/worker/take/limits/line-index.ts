import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { ChosenTask } from "../turns/line-choice.ts";
import type { BlockedLines } from "./blocked-lines.ts";
import type { CachedLine, Line, LineState } from "./line.ts";

/** The task to take next, with its line and the position of that. */
export interface NextInLine extends ChosenTask {
  readonly line: CachedLine;
  readonly position: string;
}

/** Lines by their state and position. */
export class LineIndex<Item extends Line> {
  readonly ready: OrderedMap<Item> = new OrderedMap();
  readonly blocked: BlockedLines<Item>;
  /** Number of lines in the state `reloading`. */
  reloading = 0;
  /** The result of the last search for a task, until something changes. */
  next: NextInLine | "none" | undefined;

  constructor(blocked: BlockedLines<Item>) {
    this.blocked = blocked;
  }

  /** The first line that is ready, or whose pool may have a permit again. */
  get first(): Item | undefined {
    const ready = this.ready.first;
    const unblocked = this.blocked.first;
    return (unblocked && !(ready && ready[0] <= unblocked[0]) ? unblocked : ready)?.[1];
  }

  /** Changes the state of a line. */
  move(line: Item, state: LineState): void {
    const old = line.state;
    if (old.name === "ready") this.ready.delete(old.position);
    else if (old.name === "blocked") this.blocked.delete(old.pool, old.position);
    else if (old.name === "reloading") this.reloading -= 1;

    if (state.name === "ready") this.ready.set(state.position, line);
    else if (state.name === "blocked") this.blocked.put(state.pool, state.position, line);
    else if (state.name === "reloading") this.reloading += 1;

    line.state = state;
    this.next = undefined;
  }
}
