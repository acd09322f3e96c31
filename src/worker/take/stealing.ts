/**
 * Takes tasks from shards that other workers prefer.
 *
 * When all windows of this worker are empty, none of them is being read and slots are free, it
 * checks whether anything waits in the other shards of its queues. As long as nothing does, this
 * takes one read (`shard-search.ts`).
 *
 * The worker that prefers a shard is about to take what has just arrived there. So a thief takes
 * tasks that it saw waiting {@link WAITED_MS} ago, in the order of the queue, whether the other
 * worker is frozen, full or only slow. From a long backlog it also takes tasks behind
 * {@link BEFORE_MAX} others. If one of two workers needs a millisecond for each task, the other one
 * then does five times as many (`npm run bench -- scale`). Nearer to the head, thieves lose races
 * on a busy machine: one take in ten behind 64 others, one in a thousand behind 192.
 *
 * A store that answers slowly is asked less often, unless there is something to steal.
 */
import type { CancelTimer } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { roomIn, startable } from "./may-start.ts";
import type { Picked, PickerDeps, Pressure } from "./picker.ts";
import {
  type SearchDeps,
  type SearchedShard,
  ShardSearch,
  type ShardToRead,
} from "./shard-search.ts";

const WAITED_MS = 300;
const BEFORE_MAX = 192;
/** Most tasks stolen from a shard at once: as many as fit into a take. */
const STEAL_MAX = 63;
/** Time until the next search, by what was found; randomized, so that thieves drift apart. */
const AGAIN_MS: Record<Found, number> = { loot: 20, full: 100, waiting: 400, nothing: 1_600 };
/**
 * If a search comes so much later than it was due, because the slots were in use, what was seen in
 * the last one says nothing: the same task may have run since, and others may have come before it.
 */
const LATE_MS = 1_000;
/** A thief rests this many times as long as the store has worked for it. */
const REST_FACTOR = 20;
/** Longest rest: one slow answer must not leave tasks waiting after the store has recovered. */
const REST_MAX_MS = 2_000;

/** A worker announces the retries that it leaves to others only every 3 s. */
const HURRY_MS = 3_500;

/** `full`: tasks wait without a slot; `waiting`: other workers may be about to take them. */
type Found = "loot" | "full" | "waiting" | "nothing";

/** Context of {@link Stealing}. */
export interface StealingDeps extends SearchDeps, PickerDeps {
  /** Shards of its queues that it does not follow now, or of which it follows only a share. */
  others(): readonly ShardToRead[];
  /** Gives back as many idle tasks as these tasks need slots. */
  preempt(pressure: Pressure): void;
}

/** Takes the tasks that were found. */
export interface StealingTaker {
  take(picked: readonly Picked[], signal: AbortSignal): void;
  /** Called when the next steal is due. */
  wake(): void;
}

/** Searches for tasks to steal. */
export class Stealing {
  readonly #deps: StealingDeps;
  readonly #taker: StealingTaker;
  readonly #search: ShardSearch;
  /** The tasks seen at the head of each shard in the last search, and since when. */
  readonly #seen = new Map<string, ReadonlyMap<string, number>>();
  /** The queues of the last search, if it saw only idle tasks or none. */
  #emptyQueues = new Set<string>();
  #dueAt = 0;
  #hurriesUntil = 0;
  #cancelWake: CancelTimer = () => {};

  constructor(deps: StealingDeps, taker: StealingTaker) {
    this.#deps = deps;
    this.#taker = taker;
    this.#search = new ShardSearch(deps);
  }

  /** Whether the last search saw no task that this worker could start, and the next is not due. */
  get nothingWaits(): boolean {
    const isDue = this.#deps.runtime.clock.monotonic() >= this.#dueAt;
    return this.#shards().every(({ queue }) => !isDue && this.#emptyQueues.has(queue));
  }

  /** Steals if that is due; otherwise, wakes the taker when it is. */
  async steal(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#deps.runtime;
    const others = this.#shards();
    if (others.length === 0 || this.#deps.followers().some(({ refilling }) => refilling)) return;
    const startedAt = clock.monotonic();
    if (startedAt >= this.#dueAt) {
      if (startedAt - this.#dueAt > LATE_MS) this.#seen.clear();
      const found = await this.#stealFrom(others, signal);
      const now = clock.monotonic();
      const restMs = found === "loot" ? 0 : (now - startedAt) * REST_FACTOR;
      const expected = found === "nothing" && now < this.#hurriesUntil ? "waiting" : found;
      const pauseMs = AGAIN_MS[expected] * (0.75 + random.next() / 2);
      this.#dueAt = now + Math.max(pauseMs, Math.min(restMs, REST_MAX_MS));
    }
    // One timer at a time, because each wake-up may ask for the next.
    this.#cancelWake();
    this.#cancelWake = clock.after(this.#dueAt - clock.monotonic(), () => this.#taker.wake());
  }

  /** Searches now, and for a while as often as if tasks were waiting. */
  hurry(): void {
    const now = this.#deps.runtime.clock.monotonic();
    if (now >= this.#hurriesUntil) this.#dueAt = Math.min(this.#dueAt, now);
    this.#hurriesUntil = now + HURRY_MS;
  }

  /** Cancels the next wake-up. */
  end(): void {
    this.#cancelWake();
  }

  #shards(): readonly ShardToRead[] {
    return this.#deps.others().filter(({ queue }) => roomIn(queue, this.#deps) > 0);
  }

  /** Steals from one shard after the other; idle tasks only if no shard has others. */
  async #stealFrom(shards: readonly ShardToRead[], signal: AbortSignal): Promise<Found> {
    let idle: readonly ReadyEntry[] = [];
    let found: Found = "nothing";
    this.#emptyQueues = new Set(shards.map(({ queue }) => queue));
    for await (const shard of this.#search.through(shards)) {
      if (signal.aborted) return "nothing";
      if (shard.entries.length > 0 && found === "nothing") found = "waiting";
      if (shard.entries.some(({ position }) => !position.idle)) this.#emptyQueues.clear();
      const entries = this.#lootOf(shard);
      const urgent = entries.filter(({ position }) => !position.idle);
      const stolen = this.#stealHead(urgent, signal);
      if (stolen !== "nothing") found = stolen;
      if (found === "full" || (found === "loot" && this.#deps.slots.free === 0)) return found;
      if (idle.length === 0) idle = entries.slice(urgent.length);
    }
    return found !== "loot" && this.#stealHead(idle, signal) === "loot" ? "loot" : found;
  }

  /** The tasks of a shard that may be stolen, in taking order. */
  #lootOf({ prefix, entries }: SearchedShard): readonly ReadyEntry[] {
    const now = this.#deps.runtime.clock.monotonic();
    const before = this.#seen.get(prefix);
    const head = entries.slice(0, STEAL_MAX);
    const seen = new Map(head.map(({ key }) => [key, before?.get(key) ?? now]));
    if (seen.size > 0) this.#seen.set(prefix, seen);
    else this.#seen.delete(prefix);
    return entries.filter((entry, index) => {
      if (this.#deps.retries.waitMs(entry, "otherShard") > 0) return false;
      return index >= BEFORE_MAX || now - (seen.get(entry.key) ?? now) >= WAITED_MS;
    });
  }

  /** Takes the tasks that may start, and makes slots for the rest; `full`: no slot is left. */
  #stealHead(entries: readonly ReadyEntry[], signal: AbortSignal): Found {
    const { slots, batches } = this.#deps;
    const head = entries.slice(0, STEAL_MAX);
    const { count, next } = startable(head, this.#deps, batches.fit(slots.free));
    const picked = head.slice(0, count).map((entry) => ({ entry, putBack: () => {} }));
    if (count > 0) this.#taker.take(picked, signal);
    const isFull = next?.code === "places-taken";
    const [first] = head;
    if (isFull && first && !first.position.idle) {
      const room = roomIn(first.position.queue, this.#deps);
      this.#deps.preempt({ count: Math.min(head.length - count, room) });
    }
    if (count > 0) return "loot";
    return isFull ? "full" : "nothing";
  }
}
