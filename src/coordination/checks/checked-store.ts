/**
 * The one defence against lost watch events.
 *
 * etcd's watches, and those of users' own stores, may lose events or fall silent. This wrapper
 * checks every watch that stays open (`checked-watch.ts`). When it finds a loss, the watch
 * delivers the missing changes or ends with `HISTORY_LOST`, so code above it needs no checks of its
 * own. Of a huge range it finds only a silence; `topic-checks.ts` checks the parts that are
 * awaited there.
 *
 * Checks run in rounds, so that their reads can be shared. If a read fails, the next round makes up
 * for it.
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
/** The least time until the next check of a watch. */
const PAUSE_MS = 500;

/**
 * The store, with checks if its watches need them.
 *
 * @param backlogs Where tasks wait. A worker watches many ranges there, which are empty or long.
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
    const unlisten = options.signal && onAbort(options.signal, () => this.#forget(watch));
    try {
      yield* watch.batches();
    } finally {
      unlisten?.();
      this.#forget(watch);
    }
  }

  /** Rounds are at multiples of the period, so that watches share them. */
  #schedule(watch: CheckedWatch): void {
    const ms = watch.periodMs;
    const at = ms * Math.ceil((this.#clock.monotonic() + Math.min(ms / 2, PAUSE_MS)) / ms);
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
    const cancel = outside(() => this.#clock.after(at - this.#clock.monotonic(), begin));
    const round = { at, watches, cancel };
    this.#rounds.set(at, round);
    return round;
  }

  #forget(watch: CheckedWatch): void {
    const round = this.#roundOf.get(watch);
    if (!round) return;
    this.#roundOf.delete(watch);
    round.watches.delete(watch);
    if (round.watches.size > 0 || this.#rounds.get(round.at) !== round) return;
    round.cancel();
    this.#rounds.delete(round.at);
  }

  async #check(watches: readonly CheckedWatch[]): Promise<void> {
    const mayBeEmpty = watches.filter(({ isEmptyBacklog }) => isEmptyBacklog);
    const needless = this.#emptyAmong(mayBeEmpty).catch(() => new Set(mayBeEmpty));
    const activity = new RoundActivity(this.below, this.#clock);
    await mapConcurrent(watches, async (watch) => {
      const isEmpty = watch.isEmptyBacklog && (await needless).has(watch);
      if (!isEmpty) await watch.check(activity).catch(() => {});
      if (this.#roundOf.has(watch)) this.#schedule(watch);
    });
  }

  /** Finds the empty ranges. One read of the next existing key covers all ranges before it. */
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
