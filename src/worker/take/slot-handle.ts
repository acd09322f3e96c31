import { priorityTextOf, type ReadyPosition } from "../../task/keys/ready-keys.ts";
import type { Slots } from "./slots.ts";
import type { TaskBatch } from "./task-batch.ts";

/**
 * The slot of one handler, as the attempt that runs it sees it. A handler has a slot of its own,
 * shares that of its batch, or needs none.
 */
export interface SlotHandle {
  /** The batch whose tasks share the slot. */
  readonly batch?: TaskBatch;
  /** Frees the slot: the handler has ended, or will never continue. */
  leave(): void;
  /** Lets other tasks use the slot while the handler waits for steps; see {@link regain}. */
  lend(): void;
  /**
   * Called before a handler continues after {@link lend}. Resolves to whether it has a slot again;
   * `false` if none became free in time. If only a timer has ended its wait (`isByTimer`), also
   * `false` if a task of a higher priority needs the slot.
   */
  regain(isByTimer?: boolean): Promise<boolean>;
  /** Marks the slot as hanging: the attempt is over, but its handler still runs in the slot. */
  hang(): void;
}

/**
 * The slot of a batch, which the batch's tasks share and never lend. `onLeave` is called once, when
 * the task with this id leaves.
 */
export function sharedSlot(batch: TaskBatch, id: string, onLeave: () => void): SlotHandle {
  let isOver = false;
  const leave = () => {
    if (isOver) return;
    isOver = true;
    onLeave();
    batch.leave(id);
  };
  return { batch, leave, lend: () => {}, regain: async () => true, hang: () => batch.hang() };
}

/** What the slot of a handler needs of its worker. */
export interface SlotDeps {
  readonly slots: Slots;
  /** Whether a task of a higher priority would wait if the one at `position` got a slot back. */
  isOutranked(position: ReadyPosition): boolean;
}

/** A slot that the handler has alone. `onLeave` is called once, when the handler leaves it. */
export function ownSlot(deps: SlotDeps, position: ReadyPosition, onLeave: () => void): SlotHandle {
  const { slots } = deps;
  const { queue } = position;
  let isLent = false;
  let isOver = false;
  // Set while the slot counts as hanging; ends that.
  let endHanging: (() => void) | undefined;
  return {
    leave: () => {
      if (isOver) return;
      isOver = true;
      endHanging?.();
      onLeave();
      slots.handlerEnded(queue, !isLent);
    },
    lend: () => {
      if (isLent || isOver) return;
      isLent = true;
      endHanging?.();
      endHanging = undefined;
      slots.vacate(queue);
    },
    hang: () => {
      if (!isLent && !isOver) endHanging ??= slots.hang();
    },
    regain: async (isByTimer) => {
      if (!isLent || isOver) return !isOver;
      const mustYield = isByTimer ? () => deps.isOutranked(position) : undefined;
      if (!(await slots.regain(queue, priorityTextOf(position), mustYield))) return false;
      // If the handler has ended during the wait, the slot is freed again at once.
      if (isOver) slots.vacate(queue);
      else isLent = false;
      return !isOver;
    },
  };
}

/** For a handler that needs no slot, because it only waits for a call that runs at an agent. */
export const NO_SLOT: SlotHandle = {
  leave: () => {},
  lend: () => {},
  regain: async () => true,
  hang: () => {},
};
