/**
 * Finds lost events in a *wide* watch, which many topics share (see `topic-watches.ts`).
 *
 * Its range is too large to compare, so each round reads the keys of its topics, unless the store
 * has been idle. A topic that has moved to a narrow watch is read once more, because the checks of
 * that watch begin after the move.
 *
 * If a topic's keys are newer than its listeners may know, the owner catches up on that topic. If
 * it cannot, because only the events tell what has happened, the watch gets until the next round to
 * deliver them. After that its history counts as lost.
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
/** Further topics wait for the next round. */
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
  wide(): SharedWatch<Listener> | undefined;
}

/** The last read of a topic, which its listeners have caught up with. */
interface Checked {
  readonly count: number;
  readonly revision: Revision;
  readonly writes: number;
  readonly at: number;
}

/** A topic whose events up to `revision` are missing, while its watch is at `position`. */
interface Overdue<Listener> {
  readonly topic: string;
  readonly listeners: ReadonlySet<Listener>;
  readonly revision: Revision;
  readonly position: Revision;
}

/** The rounds of checks. They run only while there are topics to check. */
export class TopicChecks<Listener> {
  /** The newest change that a check has found. A wide watch that stays before it is silent. */
  changedAt: Revision = 0;
  readonly #deps: TopicChecksDeps<Listener>;
  /** The topics that the next rounds read, in order. */
  readonly #due = new Set<string>();
  /** Keyed by a topic's set of listeners, which is a new one when the topic returns or moves. */
  #checked = new WeakMap<ReadonlySet<Listener>, Checked>();
  #overdue: Overdue<Listener>[] = [];
  /** Aborts with the epoch to which all these revisions belong. */
  #epochEnded: AbortSignal | undefined;
  #cancel: CancelTimer | undefined;
  #round: Promise<void> | undefined;
  #isClosed = false;

  constructor(deps: TopicChecksDeps<Listener>) {
    this.#deps = deps;
  }

  /** Begins the rounds, unless they run. */
  start(): void {
    if (this.#cancel || this.#isClosed) return;
    const begin = () => {
      // If a read fails, the next round makes up for it.
      this.#round = this.#checkRound()
        .catch(() => {})
        .then(() => this.#scheduleNext());
    };
    this.#cancel = outside(() => this.#deps.clock.after(ROUND_MS, begin));
  }

  /** Notes a topic that leaves the wide watch. */
  moved(topic: string): void {
    this.#due.add(topic);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancel?.();
    await this.#round;
  }

  #scheduleNext(): void {
    this.#cancel = undefined;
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

  /** Treats the history as lost, unless the watch is still advancing towards the revision. */
  #endIfMissed({ topic, listeners, revision, position }: Overdue<Listener>): void {
    const watch = this.#deps.watchOf(topic);
    const present = watch?.topics.get(topic);
    if (!watch || ![...listeners].some((listener) => present?.has(listener))) return;
    if (watch.position >= revision || watch.position === position) watch.skipToPresent();
  }

  /** Returns whether the topic's listeners have caught up. */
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
    if (this.#isKnown(sample, listeners) || (await catchUp(revision, { topics }))) {
      this.#checked.set(listeners, { count, revision, writes: activity.writes, at });
      return true;
    }
    if (count === 0) this.changedAt = Math.max(this.changedAt, revision);
    this.#overdue.push({ topic, listeners, revision, position: watch.position });
    return false;
  }

  /** Before the first check, a topic without keys may have lost them. */
  #isKnown({ entries, count }: KeySample, listeners: ReadonlySet<Listener>): boolean {
    const last = this.#checked.get(listeners);
    if (count > entries.length || count < (last?.count ?? 1)) return false;
    const newest = Math.max(0, ...entries.map(({ modRevision }) => modRevision));
    if (newest <= (last?.revision ?? 0)) return true;
    return [...listeners].every((listener) => newest <= this.#deps.knownAt(listener));
  }
}
