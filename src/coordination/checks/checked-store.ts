/**
 * A wrapper around a store that detects lost watch events. It is the only defence against them.
 *
 * The watches of etcd, and of users' own stores, may lose events or stop delivering. So every watch
 * that stays open is checked periodically against a read of its keys (`checked-watch.ts`). After a
 * loss, the watch either delivers the missing changes or throws `HISTORY_LOST`, so its consumer
 * needs no checks of its own. A huge range cannot be read, so its check only detects that the watch
 * has stopped; `topic-checks.ts` checks the subranges that somebody waits for.
 *
 * This file schedules the checks. Watches that are due at the same time form a *round*, and share
 * reads. If a read fails, the watch is simply checked again in its next round.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { outside } from "../../base/events/outside.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Store, WatchBatch, WatchOptions } from "../../store/store.ts";
import { RoundActivity } from "./activity.ts";
import { CheckedWatch } from "./checked-watch.ts";

const FIRST_KEY = { limit: 1, keysOnly: true };
/** The minimum time until the next check of a watch, unless half its period is shorter. */
const CHECK_GAP_MS_MIN = 500;

/**
 * Returns the store with checked watches, or unchanged if its watches cannot lose events.
 *
 * @param backlogs The range of keys that list waiting tasks. A worker watches many subranges of it,
 * each called a *backlog*, which tend to be either empty or very long.
 */
export function withCheckedWatches(store: Store, clock: Clock, backlogs?: KeyRange): Store {
  return store.hasLosslessWatches ? store : new CheckedStore(store, clock, backlogs);
}

/** The watches that are checked at the same time. */
interface Round {
  readonly at: number;
  readonly watches: Set<CheckedWatch>;
  readonly cancel: CancelTimer;
}

class CheckedStore extends PassingStore {
  readonly #clock: Clock;
  readonly #backlogs: KeyRange | undefined;
  /** The coming rounds, by their time. */
  readonly #rounds = new Map<number, Round>();
  /** Each open watch, and its last or next round. */
  readonly #roundOf = new Map<CheckedWatch, Round>();

  constructor(below: Store, clock: Clock, backlogs: KeyRange | undefined) {
    super(below);
    this.#clock = clock;
    this.#backlogs = backlogs;
  }

  override async *watch(range: KeyRange, options: WatchOptions): AsyncGenerator<WatchBatch, void> {
    const isBacklog = this.#backlogs !== undefined && inRange(this.#backlogs, range.start);
    const deps = { store: this.below, clock: this.#clock, isBacklog };
    const watch = new CheckedWatch(deps, range, options);
    this.#schedule(watch);
    // A consumer that aborts between two batches may never ask for the next one.
    const unlisten = options.signal && onAbort(options.signal, () => this.#unschedule(watch));
    try {
      yield* watch.batches();
    } finally {
      unlisten?.();
      this.#unschedule(watch);
    }
  }

  /** Schedules a watch's next check, at a multiple of its period so that watches share rounds. */
  #schedule(watch: CheckedWatch): void {
    const ms = watch.periodMs;
    const at = ms * Math.ceil((this.#clock.monotonic() + Math.min(ms / 2, CHECK_GAP_MS_MIN)) / ms);
    const round = this.#rounds.get(at) ?? this.#addRound(at);
    round.watches.add(watch);
    this.#roundOf.set(watch, round);
  }

  #addRound(at: number): Round {
    const watches = new Set<CheckedWatch>();
    const begin = () => {
      this.#rounds.delete(at);
      void this.#check([...watches]);
    };
    // `outside` keeps the shared timer from inheriting the async context of this caller.
    const cancel = outside(() => this.#clock.after(at - this.#clock.monotonic(), begin));
    const round = { at, watches, cancel };
    this.#rounds.set(at, round);
    return round;
  }

  /** Stops checking a watch, and cancels its pending round if no other watch is in that round. */
  #unschedule(watch: CheckedWatch): void {
    const round = this.#roundOf.get(watch);
    if (!round) return;
    this.#roundOf.delete(watch);
    round.watches.delete(watch);
    if (round.watches.size > 0 || this.#rounds.get(round.at) !== round) return;
    round.cancel();
    this.#rounds.delete(round.at);
  }

  /** Runs one round: checks each watch, and schedules it again if it is still open. */
  async #check(watches: readonly CheckedWatch[]): Promise<void> {
    // A backlog that is empty according to both its events and a read needs no check. If that read
    // fails, these backlogs are skipped until their next round.
    const mayBeEmpty = watches.filter(({ isEmptyBacklog }) => isEmptyBacklog);
    const confirmedEmpty = this.#emptyAmong(mayBeEmpty).catch(() => new Set(mayBeEmpty));
    const activity = new RoundActivity(this.below, this.#clock);
    await mapConcurrent(watches, async (watch) => {
      const isEmpty = watch.isEmptyBacklog && (await confirmedEmpty).has(watch);
      if (!isEmpty) await watch.check(activity).catch(() => {});
      if (this.#roundOf.has(watch)) this.#schedule(watch);
    });
  }

  /**
   * Returns the watches whose ranges have no keys. It goes through the ranges in key order and
   * reads the next existing key, which proves at once that all ranges before that key are empty.
   */
  async #emptyAmong(watches: readonly CheckedWatch[]): Promise<Set<CheckedWatch>> {
    const sorted = watches.toSorted((one, other) => (one.range.start < other.range.start ? -1 : 1));
    const ends = watches.map(({ range }) => range.end);
    const end = ends.sort().at(-1) ?? "";
    const empty = new Set<CheckedWatch>();
    let nextKey = "";
    for (const watch of sorted) {
      const { start } = watch.range;
      if (nextKey < start) {
        const { entries } = await this.below.range({ start, end }, FIRST_KEY);
        nextKey = entries[0]?.key ?? end;
      }
      if (!inRange(watch.range, nextKey)) empty.add(watch);
    }
    return empty;
  }
}
