/**
 * Wraps one watch on a store that may lose events. The consumer iterates over `batches()`, and
 * `checked-store.ts` calls `check()` periodically.
 *
 * Say the range has 5 keys at the start, and the watch delivers 2 creates up to revision 90, its
 * position. The tally of these events predicts 7 keys. A check reads the range, as a sample (the
 * first keys and a count) or as a listing (all keys). If it finds 8, it reads again as of 90:
 *
 * - 8 keys there too: an event was lost, and the consumer gets `HISTORY_LOST`.
 * - 7 keys there: the watch is silent, which means that it has stopped delivering. It is reopened
 *   at 90, unnoticed by the consumer. If it stays silent, the consumer gets `HISTORY_LOST` too.
 *
 * A long range, with more keys than one sample shows, is read less often (`choose-check.ts`).
 * There, a missed heartbeat (`../heartbeats.ts`) also reveals silence.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Revision, Store, WatchBatch, WatchOptions } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { heartbeatOf } from "../heartbeats.ts";
import { ignoreLostHistory } from "../until-keys.ts";
import { type RoundActivity, readActivity, type StoreActivity } from "./activity.ts";
import { chooseCheck, SHORT_RANGE_MAX, SILENCE_MS } from "./choose-check.ts";
import { type KeySample, type KeySum, listKeys, sampleKeys } from "./key-sample.ts";
import { KeyTally } from "./key-tally.ts";

/**
 * The first check reads the range as of the watch's start, so it must come before that revision is
 * compacted. Most watches end even sooner, and are never checked.
 */
const FIRST_CHECK_MS = 1_000;
const CHECK_MS = 20_000;
/**
 * A backlog is a range that lists waiting tasks. It is checked less often, because other workers
 * also search it for missed tasks.
 */
const BACKLOG_CHECK_MS = 40_000;
/** A watch that has delivered something within this time is not silent. */
const ACTIVE_MS = 1_000;
/** How long a missing event gets to arrive, unless the consumer has set its own check period. */
const ARRIVAL_MS = 10_000;

interface CheckedWatchDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly isBacklog: boolean;
}

/** A watch that a check can replace or end. */
export class CheckedWatch {
  readonly range: KeyRange;
  readonly #deps: CheckedWatchDeps;
  readonly #options: WatchOptions;
  /** The revision after which the watch began. `#tally` covers the changes since then. */
  #start: Revision;
  #position: Revision;
  #tally: KeyTally;
  /** The count and checksum of the keys at `#start`. Set by the first check. */
  #initial: KeySum | undefined;
  #awaitsFirstCheck = true;
  /** When a check last read the range. All times in this class are monotonic. */
  #readAt = Number.NEGATIVE_INFINITY;
  /** When all keys were last read. Initially the start, before which nothing can be lost. */
  #listedAt: number;
  /**
   * Set if the store has been idle from the last read until the point `until`. `isListed` says
   * whether that read was a listing.
   */
  #idle: { readonly until: StoreActivity; readonly isListed: boolean } | undefined;
  /** Whether anything but heartbeats has arrived since the last read, or is known to be missing. */
  #hasChanges = false;
  /** Whether the watch has ever delivered a heartbeat, so that more can be expected. */
  #hasHeartbeat = false;
  #lastBatchAt: number;
  #heartbeatReadAt = Number.NEGATIVE_INFINITY;
  /** The position at which a check last found the watch silent. */
  #silentPosition: Revision | undefined;
  /**
   * Aborting it makes `batches()` reopen the underlying watch. It is `undefined` while the consumer
   * handles a batch, because the watch then lags for a good reason and is not silent.
   */
  #openWatch: AbortController | undefined;
  /** Set by a check that has found a loss; `batches()` throws it. */
  #loss: HistoryLostError | undefined;

  constructor(deps: CheckedWatchDeps, range: KeyRange, options: WatchOptions) {
    this.range = range;
    this.#deps = deps;
    this.#options = options;
    this.#start = options.after;
    this.#position = options.after;
    this.#tally = new KeyTally(options.after);
    this.#lastBatchAt = deps.clock.monotonic();
    this.#listedAt = this.#lastBatchAt;
  }

  /** The time until the next check. */
  get periodMs(): number {
    if (this.#awaitsFirstCheck && this.#isCompared) return FIRST_CHECK_MS;
    const usualMs = this.#deps.isBacklog ? BACKLOG_CHECK_MS : CHECK_MS;
    return this.#options.check?.everyMs?.() ?? usualMs;
  }

  /**
   * Whether checks compare the events with the keys. They do not if the range is too large to read
   * (`isHuge`), or if the consumer checks for itself (`spotCheck`).
   */
  get #isCompared(): boolean {
    const { isHuge, spotCheck } = this.#options.check ?? {};
    return !isHuge && !spotCheck;
  }

  /** Whether the range is a backlog that has no keys according to the delivered events. */
  get isEmptyBacklog(): boolean {
    return this.#deps.isBacklog && this.#count === 0;
  }

  /** Yields batches like `Store.watch`, and reopens the underlying watch when a check aborts it. */
  async *batches(): AsyncGenerator<WatchBatch, void> {
    const { store } = this.#deps;
    const { signal, background = false, onSkip } = this.#options;
    const epochEnded = store.epochs?.current.ended;
    const noteSkip = (revision: Revision) => {
      this.#startAt(revision);
      onSkip?.(revision);
    };
    // The store may skip ahead only when the watch is first opened, never after a reopening.
    let skipOnce = onSkip && noteSkip;
    for (;;) {
      const stop = new AbortController();
      const stopForwardingAbort = signal && onAbort(signal, () => stop.abort());
      const options = { after: this.#position, signal: stop.signal, background, onSkip: skipOnce };
      skipOnce = undefined;
      this.#openWatch = stop;
      try {
        for await (const batch of store.watch(this.range, options)) {
          if (stop.signal.aborted) break;
          this.#recordBatch(batch);
          this.#openWatch = undefined;
          yield batch;
          if (this.#loss) break;
          this.#openWatch = stop;
        }
      } finally {
        this.#openWatch = undefined;
        stopForwardingAbort?.();
      }
      if (signal?.aborted) return;
      if (this.#loss) throw this.#loss;
      if (!stop.signal.aborted) return;
      // If the store has lost writes (its epoch has ended), the position is no longer valid.
      epochEnded?.throwIfAborted();
    }
  }

  /** Checks the watch once. Throws what the store throws. */
  async check(round: RoundActivity): Promise<void> {
    if (this.#awaitsFirstCheck && this.#isCompared) {
      this.#awaitsFirstCheck = false;
      return this.#countAtStart();
    }
    if (!this.#openWatch) return;
    const { isHuge, spotCheck } = this.#options.check ?? {};
    spotCheck?.();
    if (isHuge) await this.#reopenIfSilent();
    if (!this.#isCompared) return;
    const count = this.#count ?? 0;
    const isLong = count > SHORT_RANGE_MAX;
    const activity = isLong ? await this.#noteActivity(round) : undefined;
    const now = this.#deps.clock.monotonic();
    const next = chooseCheck({
      count,
      sinceReadMs: now - this.#readAt,
      sinceListMs: now - this.#listedAt,
      sinceBatchMs: now - this.#lastBatchAt,
      hasChanges: this.#hasChanges,
      hasHeartbeat: this.#hasHeartbeat,
      isIdleSinceRead: this.#idle !== undefined,
      isIdleSinceList: this.#idle?.isListed === true,
    });
    const mayBeSilent = isLong && this.#hasHeartbeat && next !== "list";
    if (mayBeSilent && (await this.#reopenIfSilent())) return;
    if (next !== "none") await this.#compare(next, activity);
  }

  /**
   * Reads the store's activity, and extends `#idle` to now or clears it. The Beat's routine writes
   * (its upkeep) count as idleness as long as they are outside this range.
   */
  async #noteActivity(round: RoundActivity): Promise<StoreActivity> {
    const present = await round.present();
    const idle = this.#idle;
    const upkeep = idle && (await round.upkeepSince(idle.until));
    const isIdle = idle && upkeep?.every((key) => !inRange(this.range, key));
    this.#idle = isIdle ? { ...idle, until: present } : undefined;
    return present;
  }

  /** The predicted number of keys in the range; `undefined` before the first check. */
  get #count(): number | undefined {
    return this.#initial && this.#initial.count + this.#tally.added;
  }

  /** Starts over from a later revision, to which the store has skipped. */
  #startAt(revision: Revision): void {
    this.#start = revision;
    this.#position = revision;
    this.#tally = new KeyTally(revision);
    this.#initial = undefined;
    this.#idle = undefined;
  }

  #recordBatch({ events, revision }: WatchBatch): void {
    this.#position = revision;
    this.#lastBatchAt = this.#deps.clock.monotonic();
    if (!this.#isCompared) return;
    const heartbeat = heartbeatOf(this.range);
    for (const event of events) {
      this.#tally.note(event);
      if (event.key === heartbeat) this.#hasHeartbeat = true;
      else this.#hasChanges = true;
    }
  }

  /** Reads the range, compares it with the tally, and reopens or fails the watch on a mismatch. */
  async #compare(how: "sample" | "list", activity: StoreActivity | undefined): Promise<void> {
    const { store, clock } = this.#deps;
    if (!this.#initial) await this.#countAtStart();
    const initial = this.#initial;
    if (!initial) return;
    const position = this.#position;
    const tally = this.#tally.copy();
    const isLong = initial.count + tally.added > SHORT_RANGE_MAX;
    const read = (revision?: Revision) =>
      how === "list"
        ? listKeys(store, this.range, { after: this.#start, revision })
        : sampleKeys(store, this.range, { limit: SHORT_RANGE_MAX, count: isLong, revision });
    // While events are arriving, the present would differ anyway, so only the position is read.
    const isActive = clock.monotonic() - this.#lastBatchAt < ACTIVE_MS && position > this.#start;
    const present = isActive ? undefined : await read();
    // The watch may have started at a user's cursor, which may be ahead of the store.
    if (present) requireSince(position, present.revision);
    const isBehind = present !== undefined && !tally.explains(present, initial);
    const needsPastRead = isActive || isBehind;
    // The read that confirms the tally. It is `undefined` if the position is compacted.
    const confirmed = needsPastRead ? await read(position).catch(ignoreLostHistory) : present;
    const hasLostEvent = needsPastRead && confirmed && !tally.explains(confirmed, initial);
    if (hasLostEvent) return this.#failAsLost();
    if (isBehind && confirmed) this.#reopenIfStuckAt(position);
    if (isBehind && !confirmed) this.#reopenLaterIfStuckAt(position);

    const hasAdvanced = this.#position !== position;
    const coversActivity = confirmed && activity && confirmed.revision >= activity.revision;
    const isListed = confirmed?.checksum !== undefined;
    this.#idle = coversActivity ? { until: activity, isListed } : undefined;
    this.#readAt = clock.monotonic();
    this.#hasChanges = isBehind || hasAdvanced;
    if (!confirmed || !isListed || this.#initial !== initial) return;
    // A listing that found the watch silent does not count, so the next check lists again.
    const isSilent = isBehind && !hasAdvanced;
    if (!isSilent) this.#listedAt = this.#readAt;
    if (initial.checksum === undefined) this.#adoptChecksum(confirmed, tally);
  }

  /** Gives late events time to arrive. At a compacted position, a reopened watch would fail. */
  #reopenLaterIfStuckAt(position: Revision): void {
    const arrivalMs = this.#options.check?.everyMs ? ACTIVE_MS : ARRIVAL_MS;
    this.#deps.clock.after(arrivalMs, () => this.#reopenIfStuckAt(position));
  }

  /**
   * Derives the initial checksum from the first full listing. Earlier checks only counted, and a
   * lost create and a lost delete cancel out in a count. The listing reveals the lost create as a
   * new key for which the tally has no put, but only if the tally has not dropped that put to save
   * memory. If it may have, a backlog fails rather than miss a task.
   */
  #adoptChecksum(all: KeySample, tally: KeyTally): void {
    if (this.#deps.isBacklog && tally.hasForgotten(all)) this.#failAsLost();
    else this.#initial = tally.startOf(all);
  }

  /**
   * Sets `#initial` by reading the range as of the watch's start. If that revision is compacted, a
   * loss can never be ruled out, so the watch fails.
   */
  async #countAtStart(): Promise<void> {
    const start = this.#start;
    const found = await this.#readStart(start).catch(ignoreLostHistory);
    if (this.#start !== start) return;
    if (!found) return this.#failAsLost();
    const { count, checksum, activity } = found;
    this.#initial = { count, checksum };
    if (!activity) return;
    // A long range need not be counted again at once.
    this.#readAt = this.#deps.clock.monotonic();
    this.#idle = { until: activity, isListed: true };
  }

  /** Reads the keys at `revision`, and for a long range also the store's activity at that time. */
  async #readStart(revision: Revision): Promise<KeySum & { readonly activity?: StoreActivity }> {
    const { store, isBacklog } = this.#deps;
    const first = await sampleKeys(store, this.range, { limit: SHORT_RANGE_MAX, revision });
    if (first.count <= SHORT_RANGE_MAX) return first;
    // A backlog needs no checksum: a lost delete shows when a worker fails to take that task.
    const limit = isBacklog ? SHORT_RANGE_MAX : RANGE_LIMIT_MAX;
    const [sample, activity] = await Promise.all([
      sampleKeys(store, this.range, { limit, count: true, revision }),
      readActivity(store, revision),
    ]);
    return { ...sample, activity };
  }

  /** Reopens the watch if it has missed a heartbeat or a change, and returns whether it did. */
  async #reopenIfSilent(): Promise<boolean> {
    const { store, clock } = this.#deps;
    const now = clock.monotonic();
    if (now < Math.max(this.#lastBatchAt, this.#heartbeatReadAt) + SILENCE_MS) return false;
    this.#heartbeatReadAt = now;
    const heartbeat = await store.get(heartbeatOf(this.range));
    const changedAt = this.#options.check?.changedAt?.() ?? 0;
    const isSilent = Math.max(heartbeat?.modRevision ?? 0, changedAt) > this.#position;
    if (isSilent) this.#openWatch?.abort();
    return isSilent;
  }

  /**
   * Reopens the watch if it is still at `position`. If it was found silent there before, it fails
   * instead, so that the consumer can at least read the range again.
   */
  #reopenIfStuckAt(position: Revision): void {
    if (this.#position !== position || !this.#openWatch) return;
    if (this.#silentPosition === position) {
      this.#failAsLost();
      return;
    }
    this.#silentPosition = position;
    const reason = "The watch had gone silent.";
    publish("etask:watch:relisted", { range: this.range.start, reason });
    this.#openWatch?.abort();
  }

  #failAsLost(): void {
    this.#loss = new HistoryLostError(`The watch of ${this.range.start} has lost an event.`, 0);
    this.#openWatch?.abort();
  }
}
