import { remember } from "../../base/collections/remember.ts";
import type { Revision } from "../../store/store.ts";

/** The highest fence of each task, for a limited number of recently seen tasks. */
export class FenceBook {
  readonly #tasksMax: number;
  readonly #fences = new Map<string, Revision>();

  constructor(tasksMax: number) {
    this.#tasksMax = tasksMax;
  }

  /** The highest fence of a task; 0 if it is not remembered. */
  highest(task: string): Revision {
    return this.#fences.get(task) ?? 0;
  }

  /** Notes a fence; ignored if a higher one is known. */
  note(task: string, fence: Revision): void {
    remember(this.#fences, task, Math.max(fence, this.highest(task)), this.#tasksMax);
  }
}
