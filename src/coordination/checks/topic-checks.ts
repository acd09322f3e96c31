/**
 * Finds lost events in a *wide* watch: one watch of a large range that serves many *topics*. A
 * topic is a small subrange with listeners, such as the keys of one awaited task.
 * `topic-watches.ts` uses a wide watch when there are too many topics to give each its own *narrow*
 * watch.
 *
 * The wide range is too large to read. So every 20 seconds a *round* reads the keys of each topic,
 * unless the store has been idle. Normally the listeners already know the newest change. If they
 * may not, the `catchUp` callback tries to update them from the store's current state. If that is
 * impossible, because only the events tell what has happened, the topic is *overdue*: the watch
 * gets until the next round to deliver the events, and after that its history counts as lost.
 *
 * A topic that moves to a narrow watch is read one last time, because the checks of the narrow
 * watch cover only the time after the move.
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
interface Checked {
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
  #checked = new WeakMap<ReadonlySet<Listener>, Checked>();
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
    for (const overdue of this.#overdue.splice(0)) this.#endIfMissed(overdue);
    for (const topic of this.#due) if (!watchOf(topic)) this.#due.delete(topic);
    for (const topic of wide()?.topics.keys() ?? []) this.#due.add(topic);
    if (this.#due.size === 0) return;
    const activity = await readActivity(store);
    await mapConcurrent([...this.#due].slice(0, TOPICS_PER_ROUND_MAX), async (topic) => {
      this.#due.delete(topic);
      const isDone = await this.#check(topic, activity).catch(() => false);
      if (!isDone) this.#due.add(topic);
    });
  }

  #forgetRevisions(): void {
    this.changedAt = 0;
    this.#checked = new WeakMap();
    this.#overdue = [];
  }

  /**
   * Handles a topic that was overdue in the previous round. If the watch has advanced since, but
   * not yet to the revision, it gets more time. If it is stuck, or has reached the revision and so
   * may have dropped the events, its history is treated as lost.
   */
  #endIfMissed({ topic, listeners, revision, position }: Overdue<Listener>): void {
    const watch = this.#deps.watchOf(topic);
    const present = watch?.topics.get(topic);
    if (!watch || ![...listeners].some((listener) => present?.has(listener))) return;
    if (watch.position >= revision || watch.position === position) watch.skipToPresent();
  }

  /** Checks one topic. Returns false if the topic must be checked again in the next round. */
  async #check(topic: string, activity: StoreActivity): Promise<boolean> {
    const { store, clock, catchUp, rangeOf, watchOf } = this.#deps;
    const watch = watchOf(topic);
    const listeners = watch?.topics.get(topic);
    if (!watch?.isRunning || !listeners || this.#isClosed) return true;
    const at = clock.monotonic();
    const last = this.#checked.get(listeners);
    if (last?.writes === activity.writes && at < last.at + IDLE_TRUST_MS) return true;
    const sample = await sampleKeys(store, rangeOf(topic), { limit: SHORT_RANGE_MAX });
    const { count, revision } = sample;
    if (this.#epochEnded?.aborted || watch.topics.get(topic) !== listeners) return false;
    for (const { modRevision } of sample.entries) {
      this.changedAt = Math.max(this.changedAt, modRevision);
    }
    const topics = new Map([[topic, listeners]]);
    if (this.#listenersAreCurrent(sample, listeners) || (await catchUp(revision, { topics }))) {
      this.#checked.set(listeners, { count, revision, writes: activity.writes, at });
      return true;
    }
    // Deleted keys have no revision, so the revision of the read stands in for their deletion.
    if (count === 0) this.changedAt = Math.max(this.changedAt, revision);
    this.#overdue.push({ topic, listeners, revision, position: watch.position });
    return false;
  }

  /**
   * Whether the listeners certainly know the state in the sample. They may not if the sample is
   * incomplete, or if keys have disappeared. A topic that is empty at its first check is assumed to
   * have had a key, whose deletion may have been missed.
   */
  #listenersAreCurrent({ entries, count }: KeySample, listeners: ReadonlySet<Listener>): boolean {
    const last = this.#checked.get(listeners);
    if (count > entries.length || count < (last?.count ?? 1)) return false;
    const newest = Math.max(0, ...entries.map(({ modRevision }) => modRevision));
    if (newest <= (last?.revision ?? 0)) return true;
    return [...listeners].every((listener) => newest <= this.#deps.knownAt(listener));
  }
}
