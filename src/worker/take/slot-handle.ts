import type { Slots } from "./slots.ts";
import type { TaskBatch } from "./task-batch.ts";

/** The slot of one handler, as the attempt that runs it sees it. */
export interface SlotHandle {
  /** The batch whose tasks share the slot. */
  readonly batch?: TaskBatch;
  /** The handler has ended, or will never continue. */
  leave(): void;
  /** The handler waits for steps, so others may use its slot; see {@link regain}. */
  lend(): void;
  /**
   * Called before the handler goes on. Resolves to whether it has a slot again; `false` if none
   * became free in time.
   */
  regain(): Promise<boolean>;
  /** The attempt is over, but its handler keeps the slot until it ends. */
  hang(): void;
}

/** The slot of a batch, which its handlers share and do not lend. `left` is called once. */
export function sharedSlot(batch: TaskBatch, id: string, left: () => void): SlotHandle {
  let isOver = false;
  const leave = () => {
    if (isOver) return;
    isOver = true;
    left();
    batch.left(id);
  };
  return { batch, leave, lend: () => {}, regain: async () => true, hang: () => batch.hang() };
}

/** A slot that the handler has alone. */
export function ownSlot(slots: Slots, queue: string, left: () => void): SlotHandle {
  let isLent = false;
  let isOver = false;
  let unhang: (() => void) | undefined;
  return {
    leave: () => {
      if (isOver) return;
      isOver = true;
      unhang?.();
      left();
      slots.handlerEnded(queue, !isLent);
    },
    lend: () => {
      if (isLent || isOver) return;
      isLent = true;
      unhang?.();
      unhang = undefined;
      slots.lend(queue);
    },
    hang: () => {
      if (!isLent && !isOver) unhang ??= slots.hang();
    },
    regain: async () => {
      if (!isLent || isOver) return !isOver;
      if (!(await slots.regain(queue))) return false;
      if (isOver) slots.lend(queue);
      else isLent = false;
      return !isOver;
    },
  };
}

/** For a handler that needs no slot, because it only follows a call at a node. */
export const NO_SLOT: SlotHandle = {
  leave: () => {},
  lend: () => {},
  regain: async () => true,
  hang: () => {},
};
