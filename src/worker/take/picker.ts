/**
 * Chooses what a worker takes next, from the windows of its shards merged into one order.
 *
 * Priority comes first, and idle tasks come after all others. Among tasks of one priority, queues
 * are served round-robin, so that a flood in one does not delay the others; within a queue, the
 * oldest task comes first, except that keyed tasks alternate with the others
 * (`limits/alternation.ts`). Nothing is picked if an unread part of a shard may contain something
 * that goes before it. A queue is skipped if it is paused, or if this worker runs as many of its
 * tasks as it may.
 *
 * Whether the next task may start is decided by `may-start.ts`, and whether this worker takes it by
 * `arbiter/`. If a task waits for a slot, no other task that needs one goes before it.
 */

import type { ReadyEntry } from "../../broker/moves/take.ts";
import { limitsOf } from "../../store/limits.ts";
import type { Revision, Store } from "../../store/store.ts";
import { idlePrefix, isIdleOrder, readyLevel } from "../../task/keys/ready-keys.ts";
import type { Arbiter } from "./arbiter/arbiter.ts";
import type { Helping } from "./arbiter/helping.ts";
import { freeSlotsIn, type Here, isStrict, obstacleTo } from "./may-start.ts";
import type { KindAlternation, NextTask, TakingSource, TakingWindow } from "./taking-source.ts";
import type { Fit, TaskBatches } from "./task-batches.ts";

/** Most tasks per take. With the `hand/` entry they leave a third of a commit for outcomes. */
export function pickedMax(store: Store): number {
  return Math.floor((2 * limitsOf(store).commitPartsMax) / 3) - 1;
}

/** A picked entry, and how to undo that. */
export interface Picked {
  readonly entry: ReadyEntry;
  putBack(): void;
}

/** Dependencies of a {@link Picker}. */
export interface PickerDeps extends Here {
  readonly store: Store;
  readonly batches: TaskBatches;
  readonly arbiter: Arbiter;
  readonly helping: Pick<Helping, "mayFindBefore" | "nothingWaits">;
  /** The shards and subqueues that this worker follows now. */
  followers(): readonly TakingSource[];
}

/** Bounds `#lastPicks`, because a worker with `queues: "*"` may see any number of queues. */
const QUEUES_MAX = 10_000;
const IDLE_LEVEL = idlePrefix("");

/** Tasks that are not idle and wait for a slot, because the worker or their queue has none left. */
export interface Pressure {
  readonly count: number;
  readonly queue?: string;
  /** If set, the tasks wait for these permits instead of a slot. */
  readonly permits?: { has(permit: string): boolean };
}

/** Picks the next tasks from all windows. */
export class Picker {
  readonly #deps: PickerDeps;
  /** The number of each queue's last pick. */
  readonly #lastPicks = new Map<string, number>();
  #picks = 0;

  constructor(deps: PickerDeps) {
    this.#deps = deps;
  }

  /**
   * Whether the windows have reached revision `since`, and show that no task goes before one that
   * becomes ready now. An unread part of a shard may contain such a task.
   */
  nothingWaits(since: Revision): boolean {
    const followers = this.#deps.followers();
    if (!followers.some(({ revision }) => revision >= since)) return false;
    return followers.every(({ queue, window }) => {
      window.claimAbove?.(IDLE_LEVEL);
      const { ordinary, knownBefore } = window;
      const isRead = knownBefore === undefined || isIdleOrder(knownBefore);
      return (isRead && ordinary === 0) || freeSlotsIn(queue, this.#deps) <= 0;
    });
  }

  /** Removes and returns the next tasks for this many slots, in taking order of all windows. */
  pick(slotsMax: number, withIdle: boolean): Picked[] {
    const followers = this.#deps.followers();
    if (followers.every(({ window }) => window.size === 0 && !window.claimAbove)) return [];
    const shared = followers.filter(({ window }) => window.claimAbove);
    const fit = this.#deps.batches.fit(slotsMax);
    const passed = new Set<string>();
    const isOpen = (queue: string) => {
      const free = passed.has(queue) ? -1 : freeSlotsIn(queue, this.#deps) - fit.slotsIn(queue);
      return free > 0 || (free === 0 && fit.gathers(queue));
    };
    const open = () => byQueue(followers.filter(({ queue }) => isOpen(queue)));
    let queues = open();
    const picked = new Map<string, Picked>();
    const most = pickedMax(this.#deps.store);
    let hasSkipped = false;
    while (picked.size < most && (fit.slots < fit.most || fit.gathers())) {
      const next = this.#nextOrClaimed(queues, shared, fit);
      const head = next?.window.head;
      if (!next || !head) break;
      const { window, alternation } = next;
      const { queue, idle } = head.position;
      const obstacle = obstacleTo(head, this.#deps, fit);
      const isObsolete = obstacle?.code === "over";
      if (idle && !withIdle && !isObsolete) break;
      if (obstacle && !isObsolete) {
        if (obstacle.code !== "queue-limit" && obstacle.code !== "elsewhere") fit.close();
        passed.add(queue);
        queues = open();
        continue;
      }
      if (!isObsolete && !this.#isEligible(window, head, fit)) {
        passed.add(queue);
        queues = open();
        continue;
      }
      if (this.#deps.helping.mayFindBefore(queue, next.order)) break;
      const entry = window.takeHead();
      if (!entry) continue;
      if (isObsolete) {
        window.pass(entry);
        hasSkipped = true;
        continue;
      }
      const uncount = alternation && !joinsBatch(entry, fit) && alternation.count(entry);
      const putBack = () => {
        if (uncount) uncount();
        window.putBack(entry);
      };
      // A moved task may be seen at both positions for a moment, but one commit takes it only once.
      if (picked.has(entry.record.id)) {
        putBack();
        break;
      }
      picked.set(entry.record.id, { entry, putBack });
      this.#picks += 1;
      if (this.#lastPicks.size > QUEUES_MAX) this.#lastPicks.clear();
      this.#lastPicks.set(queue, this.#picks);
      fit.add(entry);
      if (!isOpen(queue)) queues = open();
    }
    // A window may be empty now, and no take may follow that would make the worker read on.
    if (hasSkipped) for (const follower of followers) follower.refillSoon();
    return [...picked.values()];
  }

  /** Whether this worker takes the head of a window now, rather than another worker. */
  #isEligible(window: NextTask, head: ReadyEntry, fit: Fit): boolean {
    const { arbiter, slots } = this.#deps;
    if (!window.claimAbove) {
      return arbiter.isEligibleAsOwner(head) || isStrict(head.position.queue, this.#deps);
    }
    // A task that is taken ahead would wait here, beside the free slot of another worker.
    const hasSlot = fit.slots < slots.free || joinsBatch(head, fit);
    return hasSlot || !window.isHeadOfOthers || !arbiter.hasPeerWithCapacity(head);
  }

  /** The window to take from, after the `shared` ones have claimed what must go before it. */
  #nextOrClaimed(queues: Windows, shared: readonly TakingSource[], fit: Fit): Choice | undefined {
    let next = this.#next(queues, fit);
    for (const { queue, window } of shared) {
      let level = next?.level;
      while (queues.has(queue) && window.claimAbove?.(level)) {
        next = this.#next(queues, fit);
        const claimed = next?.level;
        if (claimed === level) break;
        level = claimed;
      }
    }
    return next;
  }

  /** The window to take from; `undefined` if the first task may not have been read yet. */
  #next(queues: Windows, fit: Fit): Choice | undefined {
    let next: Choice | undefined;
    let unread: string | undefined;
    for (const [queue, windows] of queues) {
      const { window, order = "", knownBefore, alternation } = firstInOrder(windows, fit);
      if (window?.headOrder !== undefined) {
        const level = readyLevel(window.headOrder);
        const lastPick = this.#lastPicks.get(queue) ?? 0;
        if (!next || level < next.level || (level === next.level && lastPick < next.lastPick)) {
          next = { window, order, level, lastPick, alternation };
        }
      } else if (knownBefore !== undefined) {
        const level = readyLevel(knownBefore);
        if (unread === undefined || level < unread) unread = level;
      }
    }
    return next && (unread === undefined || next.level <= unread) ? next : undefined;
  }

  /** Where tasks that are not idle wait because all slots are in use. */
  pressures(): Pressure[] {
    const waiting = new Map<string, number>();
    for (const { queue, window } of this.#deps.followers()) {
      waiting.set(queue, (waiting.get(queue) ?? 0) + window.ordinary);
    }
    const found: Pressure[] = [];
    let unlimited = 0;
    for (const [queue, count] of waiting) {
      const free = freeSlotsIn(queue, this.#deps);
      if (free < 0 || count === 0) continue;
      if (free === 0) found.push({ queue, count });
      else unlimited += Math.min(count, free);
    }
    if (unlimited > 0 && this.#deps.slots.free === 0) found.push({ count: unlimited });
    return found;
  }

  /** Whether more slots would let more tasks run. */
  get wantsSlots(): boolean {
    if (this.pressures().some(({ queue }) => queue === undefined)) return true;
    if (!this.#deps.hasHeadroom() || this.#deps.slots.free > 1) return false;
    const hasIdle = ({ window }: TakingSource) => window.size > window.ordinary;
    const sources = this.#deps.followers().filter(hasIdle);
    return sources.some(({ queue }) => freeSlotsIn(queue, this.#deps, true) > 0);
  }
}

/** Windows of shards, by queue. */
type Windows = ReadonlyMap<string, readonly TakingWindow[]>;

function byQueue(followers: readonly TakingSource[]): Windows {
  const queues = new Map<string, TakingWindow[]>();
  for (const { queue, window } of followers) {
    const windows = queues.get(queue);
    if (windows) windows.push(window);
    else queues.set(queue, [window]);
  }
  return queues;
}

/** The next task of a queue. */
interface Choice {
  readonly window: NextTask;
  /** The position of the queue's first task, which a keyed one may pass. */
  readonly order: string;
  readonly level: string;
  /** The number of the queue's last pick. */
  readonly lastPick: number;
  readonly alternation: KindAlternation | undefined;
}

function joinsBatch(entry: ReadyEntry, fit: Fit): boolean {
  return fit.joins(fit.kindOf(entry));
}

interface First {
  /** The window with the first task, if that is known to be the first. */
  readonly window: NextTask | undefined;
  readonly order: string | undefined;
  readonly alternation: KindAlternation | undefined;
  /** Everything before this position in taking order is known; `undefined`: everything is. */
  readonly knownBefore: string | undefined;
}

/** Finds the first task of one queue. */
function firstInOrder(windows: readonly TakingWindow[], fit: Fit): First {
  let window: NextTask | undefined;
  let alternation: KindAlternation | undefined;
  let order: string | undefined;
  let knownBefore: string | undefined;
  for (const each of windows) {
    const { headOrder, knownBefore: known } = each;
    alternation ??= each.alternation;
    if (headOrder !== undefined && (order === undefined || headOrder < order)) {
      window = each;
      order = headOrder;
    }
    if (known !== undefined && (knownBefore === undefined || known < knownBefore)) {
      knownBefore = known;
    }
  }
  const isFirst = order !== undefined && (knownBefore === undefined || order < knownBefore);
  if (!isFirst) {
    window = undefined;
    order = knownBefore;
  }
  if (alternation && order !== undefined) {
    window = alternation.choose(window, order, (entry) => joinsBatch(entry, fit));
  }
  return { window, order, knownBefore, alternation };
}
