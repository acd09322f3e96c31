/**
 * Chooses which waiting tasks a worker takes next, by merging all its windows into one order. A
 * window is the in-memory copy of the first tasks of a shard (a partition of a queue), or of a
 * queue's tasks with limits. The order is:
 *
 * 1. Priority comes first, and idle tasks (`when: "idle"`) come after all others.
 * 2. Within a priority, queues take turns, so that a flood in one does not delay the others.
 * 3. Within a queue, the oldest task comes first, except that tasks whose limits are per key
 *    alternate with the others (`limits/alternation.ts`).
 *
 * Nothing is picked while an unread part of a shard may contain a task that goes first.
 * `may-start.ts` decides whether a task may start, and the arbiter whether this worker or another
 * one should take it. `taking-source.ts` explains `order`, `level` and `claimAbove`.
 */

import { isTooLate, type ReadyEntry } from "../../broker/moves/take.ts";
import type { OwnEnqueues } from "../../broker/own-enqueues.ts";
import { limitsOf } from "../../store/limits.ts";
import type { Store } from "../../store/store.ts";
import { isSubqueueKey } from "../../task/keys/limit-keys.ts";
import {
  idlePrefix,
  isIdleOrder,
  priorityTextIn,
  priorityTextOf,
  type ReadyPosition,
} from "../../task/keys/ready-keys.ts";
import type { Arbiter } from "./arbiter/arbiter.ts";
import type { Helping } from "./arbiter/helping.ts";
import {
  freeSlotsIn,
  isStrict,
  mayPass,
  obstacleTo,
  type StartDeps,
  waitsForSpace,
} from "./may-start.ts";
import type { SlotTally } from "./slot-tally.ts";
import type { KindAlternation, NextTask, TakingSource } from "./taking-source.ts";
import type { TaskBatches } from "./task-batches.ts";

/**
 * The most tasks in one take. Together with the list of their ids (`hand/`), they fill two thirds
 * of a commit, which leaves a third for outcomes.
 */
export function pickedMax(store: Store): number {
  return Math.floor((2 * limitsOf(store).commitPartsMax) / 3) - 1;
}

/** A picked entry, and how to undo that. */
export interface Picked {
  readonly entry: ReadyEntry;
  putBack(): void;
}

/** Dependencies of a {@link Picker}. */
export interface PickerDeps extends StartDeps {
  readonly store: Store;
  readonly batches: TaskBatches;
  readonly arbiter: Arbiter;
  /** Knows what waits in the shards of other workers, from periodic reads. */
  readonly helping: Pick<Helping, "delayForSearch" | "nothingWaits">;
  /** The shards and subqueues that this worker follows now. */
  followers(): readonly TakingSource[];
}

/** Bounds `#lastPicks`, because a worker with `queues: "*"` may see any number of queues. */
const QUEUES_MAX = 10_000;
/** The level just before all idle tasks. */
const IDLE_LEVEL = idlePrefix("");

/**
 * Ordinary tasks that wait for a slot, because the worker or their queue has none left. The worker
 * stops running idle tasks for them.
 */
export interface Pressure {
  readonly count: number;
  /** Set if the queue's own `concurrency` is what they wait for. */
  readonly queue?: string;
  /** If set, the tasks wait for these permits of limits instead of a slot. */
  readonly permits?: { has(permit: string): boolean };
}

/**
 * What to do with the next task. `drop`: it has expired, its workflow has ended, or its type is
 * paused. `wait-for-slot`: skip its queue, and let no later task get a slot before it.
 * `pass-over`: it keeps its place, but the tasks behind it may start.
 */
type HeadAction = "pick" | "drop" | "pass-over" | "skip-queue" | "wait-for-slot" | "stop";

/** Picks the next tasks from all windows. */
export class Picker {
  readonly #deps: PickerDeps;
  /** The serial number of each queue's last pick. The queue with the lowest one is next. */
  readonly #lastPicks = new Map<string, number>();
  #picks = 0;

  constructor(deps: PickerDeps) {
    this.#deps = deps;
  }

  /**
   * Whether no ordinary task waits that this worker could start. That is certain only if the
   * windows have caught up with the app's own `enqueues`, and none has unread ordinary tasks. Tasks
   * that `step` may pass do not count.
   */
  nothingWaits(enqueues: OwnEnqueues, step?: ReadyPosition): boolean {
    const followers = this.#sources();
    if (!followers.some(({ revision }) => revision >= enqueues.last)) return false;
    const isBehind = ({ prefix, revision }: TakingSource) =>
      prefix !== undefined && revision < enqueues.lastIn(prefix);
    if (followers.some(isBehind)) return false;
    return followers.every(({ queue, window }) => {
      // A task that was left to other workers counts too, so the window must claim it first.
      window.claimAbove?.(IDLE_LEVEL);
      const { ordinaryCount, headOrder, knownBefore } = window;
      const isRead = knownBefore === undefined || isIdleOrder(knownBefore);
      if (isRead && ordinaryCount === 0) return true;
      if (freeSlotsIn(queue, this.#deps) <= 0) return true;
      const firstOrders = [headOrder, knownBefore].filter((order) => order !== undefined);
      return step !== undefined && firstOrders.every((order) => mayPass(step, queue, order));
    });
  }

  /**
   * Whether a task that is more urgent than `level` lacks only a slot: one of the worker, or one
   * under the `concurrency` of `queue`.
   */
  lacksSlotAbove(level: string, queue: string): boolean {
    const { batches, slots } = this.#deps;
    return this.#sources().some(({ window }) => {
      window.claimAbove?.(level);
      const { head } = window;
      if (!head || priorityTextOf(head.position) >= level) return false;
      const code = obstacleTo(head, this.#deps, batches.newTally(slots.free))?.code;
      return code === "places-taken" || (code === "queue-limit" && head.position.queue === queue);
    });
  }

  /**
   * Removes and returns the next tasks for this many slots, in order. Without `withIdle`, it stops
   * at the first idle task.
   */
  pick(slotsMax: number, withIdle: boolean): Picked[] {
    const followers = this.#sources();
    if (followers.every(({ window }) => window.size === 0 && !window.claimAbove)) return [];
    const claimers = followers.filter(({ window }) => window.claimAbove);
    const tally = this.#deps.batches.newTally(slotsMax);
    const skippedQueues = new Set<string>();
    const isOpen = (queue: string) => {
      if (skippedQueues.has(queue)) return false;
      const free = freeSlotsIn(queue, this.#deps) - tally.slotsIn(queue);
      return free > 0 || (free === 0 && tally.hasBatchSpace(queue));
    };
    const openSources = () => followers.filter(({ queue }) => isOpen(queue));
    const openQueues = () => Map.groupBy(openSources(), ({ queue }) => queue);
    let queues = openQueues();
    const picked = new Map<string, Picked>();
    const tasksMax = pickedMax(this.#deps.store);
    const passedOver: (() => void)[] = [];
    let hasDropped = false;
    while (picked.size < tasksMax && (tally.slots < tally.slotsMax || tally.hasBatchSpace())) {
      const next = this.#nextOrClaimed(queues, claimers, tally);
      const head = next?.window.head;
      if (!next || !head) break;
      const { window, alternation } = next;
      const { queue } = head.position;
      const action = this.#actionFor(window, head, tally, withIdle);
      if (action === "stop") break;
      if (action === "wait-for-slot") tally.allowNoMoreSlots();
      if (action === "wait-for-slot" || action === "skip-queue") {
        skippedQueues.add(queue);
        queues = openQueues();
        continue;
      }
      if (this.#deps.helping.delayForSearch(queue, next.order)) break;
      const entry = window.takeHead();
      if (!entry) continue;
      if (action === "drop") {
        window.drop(entry);
        hasDropped = true;
        continue;
      }
      if (action === "pass-over") {
        passedOver.unshift(() => window.putBack(entry));
        continue;
      }
      const undoCount = alternation && !joinsBatch(entry, tally) && alternation.count(entry);
      const putBack = () => {
        if (undoCount) undoCount();
        window.putBack(entry);
      };
      // A task that was moved may be in two windows for a moment. Take it only once.
      if (picked.has(entry.record.id)) {
        putBack();
        break;
      }
      picked.set(entry.record.id, { entry, putBack });
      this.#notePick(queue);
      tally.add(entry);
      if (!isOpen(queue)) queues = openQueues();
    }
    for (const putBack of passedOver) putBack();
    // Dropping tasks may have emptied a window, and no take may follow that would refill it.
    if (hasDropped) for (const follower of followers) follower.refillSoon();
    return [...picked.values()];
  }

  /**
   * The sources to take from. One whose first task waits for space is left out, so that begun work
   * in the others goes on. In a strict queue no task may pass it.
   */
  #sources(): Sources {
    const all = this.#deps.followers();
    const followers = this.#deps.settings.hasPausedTypes ? this.#withoutHeldUpQueues(all) : all;
    if (this.#deps.space.allows("begin")) return followers;
    return followers.filter(({ queue, window: { head } }) => {
      return !head || !waitsForSpace(head, this.#deps) || isStrict(queue, this.#deps);
    });
  }

  /** Leaves out the strict queues that begin with a paused task: their tasks need no slot. */
  #withoutHeldUpQueues(followers: Sources): Sources {
    const { settings, runtime } = this.#deps;
    const firsts = new Map<string, TakingSource["window"]>();
    for (const { queue, window } of followers) {
      const order = isStrict(queue, this.#deps) ? window.headOrder : undefined;
      const earliest = firsts.get(queue)?.headOrder;
      if (order && (earliest === undefined || order < earliest)) firsts.set(queue, window);
    }
    return followers.filter(({ queue }) => {
      const first = firsts.get(queue)?.head;
      if (!first || !settings.isPaused(first.record.name)) return true;
      // An expired task has yet to be dropped.
      return isTooLate(first, runtime.clock.now());
    });
  }

  #actionFor(window: NextTask, head: ReadyEntry, tally: SlotTally, withIdle: boolean): HeadAction {
    const code = obstacleTo(head, this.#deps, tally)?.code;
    if (code === "over") return "drop";
    if (code === "type-paused")
      return isStrict(head.position.queue, this.#deps) ? "skip-queue" : "drop";
    if (head.position.idle && !withIdle) return "stop";
    if (code === undefined) return this.#isEligible(window, head, tally) ? "pick" : "skip-queue";
    if (code === "beside-suspect") {
      // A limit may order its tasks, and a pick would reserve its permits.
      const isOrdered = isSubqueueKey(head.key) || isStrict(head.position.queue, this.#deps);
      return isOrdered ? "skip-queue" : "pass-over";
    }
    const isOfQueue = code === "queue-limit" || code === "elsewhere" || code === "no-space";
    return isOfQueue ? "skip-queue" : "wait-for-slot";
  }

  #notePick(queue: string): void {
    this.#picks += 1;
    if (this.#lastPicks.size > QUEUES_MAX) this.#lastPicks.clear();
    this.#lastPicks.set(queue, this.#picks);
  }

  /** Whether this worker takes the first task of a window now, rather than another worker. */
  #isEligible(window: NextTask, head: ReadyEntry, tally: SlotTally): boolean {
    const { arbiter, slots } = this.#deps;
    // A window without `claimAbove` is of a shard that this worker owns, or of a strict queue.
    if (!window.claimAbove) {
      return arbiter.isEligibleAsOwner(head) || isStrict(head.position.queue, this.#deps);
    }
    // Without a free slot, the task would wait here. So it is left to another worker if that one is
    // first in line for it and some worker has a free slot.
    const hasSlot = tally.slots < slots.free || joinsBatch(head, tally);
    return hasSlot || !window.isHeadOfOthers || !arbiter.hasPeerWithCapacity(head);
  }

  /**
   * The window to take from. First, the `claimers` get the chance to claim tasks that they had left
   * to other workers and that have a higher priority than the current choice.
   */
  #nextOrClaimed(queues: ByQueue, claimers: Sources, tally: SlotTally): Choice | undefined {
    let next = this.#nextChoice(queues, tally);
    for (const { queue, window } of claimers) {
      let level = next?.level;
      while (queues.has(queue) && window.claimAbove?.(level)) {
        next = this.#nextChoice(queues, tally);
        const claimed = next?.level;
        if (claimed === level) break;
        level = claimed;
      }
    }
    return next;
  }

  /** The window to take from; `undefined` if the first task may not have been read yet. */
  #nextChoice(queues: ByQueue, tally: SlotTally): Choice | undefined {
    let next: Choice | undefined;
    // The most urgent level at which some queue may have a task that was not read yet.
    let unread: string | undefined;
    for (const [queue, sources] of queues) {
      const { window, order = "", knownBefore, alternation } = firstInOrder(sources, tally);
      if (window?.headOrder !== undefined) {
        const level = priorityTextIn(window.headOrder);
        const lastPick = this.#lastPicks.get(queue) ?? 0;
        if (!next || level < next.level || (level === next.level && lastPick < next.lastPick)) {
          next = { window, order, level, lastPick, alternation };
        }
      } else if (knownBefore !== undefined) {
        const level = priorityTextIn(knownBefore);
        if (unread === undefined || level < unread) unread = level;
      }
    }
    return next && (unread === undefined || next.level <= unread) ? next : undefined;
  }

  /**
   * Counts the ordinary tasks that wait for a slot: one item for each queue at its own limit, and
   * one without a queue if the worker itself is full.
   */
  pressures(): Pressure[] {
    const waiting = new Map<string, number>();
    for (const { queue, window } of this.#sources()) {
      waiting.set(queue, (waiting.get(queue) ?? 0) + window.ordinaryCount);
    }
    const found: Pressure[] = [];
    let waitingForWorker = 0;
    for (const [queue, count] of waiting) {
      const free = freeSlotsIn(queue, this.#deps);
      if (free < 0 || count === 0) continue;
      if (free === 0) found.push({ queue, count });
      else waitingForWorker += Math.min(count, free);
    }
    if (waitingForWorker > 0 && this.#deps.slots.free === 0)
      found.push({ count: waitingForWorker });
    return found;
  }

  /** Whether more slots would let more tasks run. The autoscaler asks this. */
  get wantsSlots(): boolean {
    if (this.pressures().some(({ queue }) => queue === undefined)) return true;
    if (!this.#deps.hasHeadroom() || this.#deps.slots.free > 1) return false;
    const hasIdle = ({ window }: TakingSource) => window.size > window.ordinaryCount;
    const sources = this.#sources().filter(hasIdle);
    return sources.some(({ queue }) => freeSlotsIn(queue, this.#deps, true) > 0);
  }
}

type Sources = readonly TakingSource[];
type ByQueue = ReadonlyMap<string, Sources>;

/** The next task of a queue. */
interface Choice {
  readonly window: NextTask;
  /** The order of the queue's first task. A keyed task may have been chosen ahead of that one. */
  readonly order: string;
  readonly level: string;
  /** The number of the queue's last pick. */
  readonly lastPick: number;
  readonly alternation: KindAlternation | undefined;
}

function joinsBatch(entry: ReadyEntry, tally: SlotTally): boolean {
  return tally.hasSpaceFor(tally.kindOf(entry));
}

interface FirstOfQueue {
  /** The window to take from; `undefined` if there is no task, or an unread one may go first. */
  readonly window: NextTask | undefined;
  /** The order of the first task, or the earliest that an unread first task can have. */
  readonly order: string | undefined;
  readonly alternation: KindAlternation | undefined;
  /** All tasks before this order are in memory; `undefined` if all tasks are. */
  readonly knownBefore: string | undefined;
}

/** Finds the next task of one queue among its windows. */
function firstInOrder(sources: Sources, tally: SlotTally): FirstOfQueue {
  let window: NextTask | undefined;
  let alternation: KindAlternation | undefined;
  let order: string | undefined;
  let knownBefore: string | undefined;
  for (const { window: each } of sources) {
    const { headOrder, knownBefore: readUpTo } = each;
    alternation ??= each.alternation;
    if (headOrder !== undefined && (order === undefined || headOrder < order)) {
      window = each;
      order = headOrder;
    }
    if (readUpTo !== undefined && (knownBefore === undefined || readUpTo < knownBefore)) {
      knownBefore = readUpTo;
    }
  }
  const isFirst = order !== undefined && (knownBefore === undefined || order < knownBefore);
  if (!isFirst) {
    window = undefined;
    order = knownBefore;
  }
  if (alternation && order !== undefined) {
    window = alternation.choose(window, order, (entry) => joinsBatch(entry, tally));
  }
  return { window, order, knownBefore, alternation };
}
