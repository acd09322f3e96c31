/**
 * Finds lost events in the wide watch of `topic-watches.ts`: one watch of a large range that serves
 * many topics. A topic is a small subrange with listeners, such as the keys of one awaited task.
 *
 * The wide range is too large to read. So every 20 seconds a *round* reads the keys of each topic,
 * unless the store has been idle. Normally the listeners already know the newest change. If they
 * may not, the `catchUp` callback tries to update them from the store's current state. If that is
 * impossible, because only the events tell what has happened, the topic is *overdue*: the watch
 * gets until the next round to deliver the events, and after that its history counts as lost.
 *
 * A topic that moves to a watch of its own is read one last time, because the checks of that watch
 * cover only the time after the move.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { outside } from "../../base/events/outside.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import type { SharedWatch, TopicCatchUp } from "../shared-watch.ts";
import { IDLE_TRUST_MS, readActivity, type StoreActivity } from "./activity.ts";
import { SHORT_RANGE_MAX } from "./choose-check.ts";
import { type KeySample, sampleKeys } from "./key-sample.ts";

const ROUND_MS = 20_000;
/** The most topics that one round reads. The others wait for the next round. */
const TOPICS_PER_ROUND_MAX = 10_000;

interface TopicChecksDeps<Listener> {
  readonly store: Store;
  readonly clock: Clock;
  readonly catchUp: TopicCatchUp<Listener>;
  rangeOf(topic: string): KeyRange;
  /** A revision up to which a listener needs no events. */
  knownAt(listener: Listener): Revision;
  /** The watch that serves a topic at present. */
  watchOf(topic: string): SharedWatch<Listener> | undefined;
  /** The wide watch, if there is one at present. */
  wide(): SharedWatch<Listener> | undefined;
}

/** The last read of a topic, which its listeners have caught up with. */
interface TopicRead {
  readonly count: number;
  readonly revision: Revision;
  /** The store's count of writes at that read. While it is unchanged, the store is idle. */
  readonly writes: number;
  readonly at: number;
}

/** A topic that may lack events up to `revision`. Its watch was at `position` at that time. */
interface Overdue<Listener> {
  readonly topic: string;
  readonly listeners: ReadonlySet<Listener>;
  readonly revision: Revision;
  readonly position: Revision;
}

/** The rounds of checks. They run only while there are topics to check. */
export class TopicChecks<Listener> {
  /**
   * The revision of the newest change that a check has found. If the wide watch does not reach this
   * revision, it has stopped delivering.
   */
  changedAt: Revision = 0;
  readonly #deps: TopicChecksDeps<Listener>;
  /** The topics that the next rounds read, in order. */
  readonly #due = new Set<string>();
  /**
   * The last read of each topic. The map's key is the topic's set of listeners, because that set is
   * replaced when the topic is added again or moves to another watch, which invalidates the read.
   */
  #lastReads = new WeakMap<ReadonlySet<Listener>, TopicRead>();
  #overdue: Overdue<Listener>[] = [];
  /** Aborts when the store loses writes, which invalidates all revisions remembered here. */
  #epochEnded: AbortSignal | undefined;
  #cancelTimer: CancelTimer | undefined;
  #round: Promise<void> | undefined;
  #isClosed = false;

  constructor(deps: TopicChecksDeps<Listener>) {
    this.#deps = deps;
  }

  /** Schedules the next round, unless one is already scheduled or running. */
  start(): void {
    if (this.#cancelTimer || this.#isClosed) return;
    const begin = () => {
      // If a read fails, the next round makes up for it.
      this.#round = this.#checkRound()
        .catch(() => {})
        .then(() => this.#scheduleNext());
    };
    this.#cancelTimer = outside(() => this.#deps.clock.after(ROUND_MS, begin));
  }

  /** Notes a topic that leaves the wide watch. */
  moved(topic: string): void {
    this.#due.add(topic);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTimer?.();
    await this.#round;
  }

  #scheduleNext(): void {
    this.#cancelTimer = undefined;
    if (this.#deps.wide() || this.#due.size > 0) this.start();
  }

  async #checkRound(): Promise<void> {
    const { store, watchOf, wide } = this.#deps;
    if (this.#epochEnded?.aborted) this.#forgetRevisions();
    this.#epochEnded = store.epochs?.current.ended;
    for (const overdue of this.#overdue.splice(0)) this.#resolveOverdue(overdue);
    for (const topic of this.#due) if (!watchOf(topic)) this.#due.delete(topic);
    for (const topic of wide()?.topics.keys() ?? []) this.#due.add(topic);
    if (this.#due.size === 0) return;
    const activity = await readActivity(store);
    await mapConcurrent([...this.#due].slice(0, TOPICS_PER_ROUND_MAX), async (topic) => {
      this.#due.delete(topic);
      const result = await this.#check(topic, activity).catch(() => "check-again");
      if (result === "check-again") this.#due.add(topic);
    });
  }

  #forgetRevisions(): void {
    this.changedAt = 0;
    this.#lastReads = new WeakMap();
    this.#overdue = [];
  }

  /** Decides about a topic that was overdue in the previous round. */
  #resolveOverdue({ topic, listeners, revision, position }: Overdue<Listener>): void {
    const watch = this.#deps.watchOf(topic);
    const listenersNow = watch?.topics.get(topic);
    if (!watch || ![...listeners].some((listener) => listenersNow?.has(listener))) return;
    // The same listeners are still waiting, so a watch that got this far may have dropped events.
    const mayHaveDropped = watch.position >= revision;
    const isStuck = watch.position === position;
    // Skipping treats the watch's history as lost. A watch that is only slow gets more time.
    if (mayHaveDropped || isStuck) watch.skipToPresent();
  }

  async #check(topic: string, activity: StoreActivity): Promise<"done" | "check-again"> {
    const { store, clock, catchUp, rangeOf, watchOf } = this.#deps;
    const watch = watchOf(topic);
    const listeners = watch?.topics.get(topic);
    if (!watch?.isRunning || !listeners || this.#isClosed) return "done";
    const at = clock.monotonic();
    const last = this.#lastReads.get(listeners);
    const isStoreIdle = last?.writes === activity.writes && at < last.at + IDLE_TRUST_MS;
    if (isStoreIdle) return "done";
    const sample = await sampleKeys(store, rangeOf(topic), { limit: SHORT_RANGE_MAX });
    const { count, revision } = sample;
    if (this.#epochEnded?.aborted || watch.topics.get(topic) !== listeners) return "check-again";
    for (const { modRevision } of sample.entries) {
      this.changedAt = Math.max(this.changedAt, modRevision);
    }
    const topics = new Map([[topic, listeners]]);
    if (this.#listenersAreCurrent(sample, listeners) || (await catchUp(revision, { topics }))) {
      this.#lastReads.set(listeners, { count, revision, writes: activity.writes, at });
      return "done";
    }
    // Deleted keys have no revision, so the revision of the read stands in for their deletion.
    if (count === 0) this.changedAt = Math.max(this.changedAt, revision);
    this.#overdue.push({ topic, listeners, revision, position: watch.position });
    return "check-again";
  }

  /** Whether the listeners certainly know the state in the sample. */
  #listenersAreCurrent({ entries, count }: KeySample, listeners: ReadonlySet<Listener>): boolean {
    const last = this.#lastReads.get(listeners);
    const isPartialSample = count > entries.length;
    // A topic that is empty at its first check may have had a key, whose deletion was missed.
    const mayHaveLostKeys = last ? count < last.count : count === 0;
    if (isPartialSample || mayHaveLostKeys) return false;
    const newest = Math.max(0, ...entries.map(({ modRevision }) => modRevision));
    if (newest <= (last?.revision ?? 0)) return true;
    return [...listeners].every((listener) => newest <= this.#deps.knownAt(listener));
  }
}
