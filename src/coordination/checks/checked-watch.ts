/**
 * One watch on a store that may lose events, and its check.
 *
 * A check reads keys of the range (`choose-check.ts`). If they differ from what the delivered
 * events predict, there are two cases:
 *
 * - They also differ as of the last revision that the watch has delivered, its *position*. Then an
 *   event was lost before a later one, and the consumer gets `HISTORY_LOST`.
 * - The watch is silent. It is opened again at its position, and the consumer notices nothing. If
 *   that does not help, it gets `HISTORY_LOST` too.
 *
 * In a range with many keys, a missed heartbeat of the Beat also shows the silence.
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

/** The first check needs the history of the start. Most watches end sooner, and cost nothing. */
const FIRST_CHECK_MS = 1_000;
const CHECK_MS = 20_000;
/** Other workers search a backlog whose owner misses its tasks, so its check may wait longer. */
const BACKLOG_CHECK_MS = 40_000;
/** A watch that has delivered something within this time is not silent. */
const ACTIVE_MS = 1_000;
/** An event may be on its way for this long, unless the consumer asks for frequent checks. */
const ARRIVAL_MS = 10_000;

interface CheckedWatchDeps {
  readonly store: Store;
  readonly clock: Clock;
  /** Whether the range is one in which many tasks may wait for long. */
  readonly isBacklog: boolean;
}

/** A watch that a check can replace or end. */
export class CheckedWatch {
  readonly range: KeyRange;
  readonly #deps: CheckedWatchDeps;
  readonly #options: WatchOptions;
  /** The tally has the changes after this revision. */
  #start: Revision;
  #position: Revision;
  #tally: KeyTally;
  /** The keys at `#start`, from the first check on. */
  #initial: KeySum | undefined;
  #isNew = true;
  #readAt = Number.NEGATIVE_INFINITY;
  /** When all keys were last read. The start counts, because nothing is lost before it. */
  #listedAt: number;
  /** The store has been idle from the last read up to here; that read may have been a listing. */
  #idle: { readonly until: StoreActivity; readonly isListed: boolean } | undefined;
  /** Whether anything but heartbeats has arrived since the last read, or is known to be missing. */
  #hasChanges = false;
  #hasHeartbeat = false;
  #heardAt: number;
  #heartbeatReadAt = Number.NEGATIVE_INFINITY;
  /** The position at which a read has last shown it to be silent. */
  #silentAt: Revision | undefined;
  /** Aborts the store's watch. Absent while the consumer handles a batch, when a lag is normal. */
  #listening: AbortController | undefined;
  #loss: HistoryLostError | undefined;

  constructor(deps: CheckedWatchDeps, range: KeyRange, options: WatchOptions) {
    this.range = range;
    this.#deps = deps;
    this.#options = options;
    this.#start = options.after;
    this.#position = options.after;
    this.#tally = new KeyTally(options.after);
    this.#heardAt = deps.clock.monotonic();
    this.#listedAt = this.#heardAt;
  }

  /** The time until the next check. */
  get periodMs(): number {
    if (this.#isNew && this.#isCompared) return FIRST_CHECK_MS;
    const usualMs = this.#deps.isBacklog ? BACKLOG_CHECK_MS : CHECK_MS;
    return this.#options.check?.everyMs?.() ?? usualMs;
  }

  /** Whether its checks compare events with keys. */
  get #isCompared(): boolean {
    const { isHuge, spotCheck } = this.#options.check ?? {};
    return !isHuge && !spotCheck;
  }

  /** Whether it is a backlog that should be empty. If it is, no check is needed. */
  get isEmptyBacklog(): boolean {
    return this.#deps.isBacklog && this.#count === 0;
  }

  /** The batches, as from `Store.watch`. */
  async *batches(): AsyncGenerator<WatchBatch, void> {
    const { store } = this.#deps;
    const { signal, background = false, onSkip } = this.#options;
    const epochEnded = store.epochs?.current.ended;
    const noteSkip = (revision: Revision) => {
      this.#startAt(revision);
      onSkip?.(revision);
    };
    let skipping = onSkip && noteSkip;
    for (;;) {
      const stop = new AbortController();
      const forget = signal && onAbort(signal, () => stop.abort());
      const options = { after: this.#position, signal: stop.signal, background, onSkip: skipping };
      skipping = undefined;
      this.#listening = stop;
      try {
        for await (const batch of store.watch(this.range, options)) {
          if (stop.signal.aborted) break;
          this.#note(batch);
          this.#listening = undefined;
          yield batch;
          if (this.#loss) break;
          this.#listening = stop;
        }
      } finally {
        this.#listening = undefined;
        forget?.();
      }
      if (signal?.aborted) return;
      if (this.#loss) throw this.#loss;
      if (!stop.signal.aborted) return;
      // The position means nothing in the next epoch.
      epochEnded?.throwIfAborted();
    }
  }

  /** Checks the watch once. Throws what the store throws. */
  async check(round: RoundActivity): Promise<void> {
    if (this.#isNew && this.#isCompared) {
      this.#isNew = false;
      return this.#countAtStart();
    }
    if (!this.#listening) return;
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
      sinceBatchMs: now - this.#heardAt,
      hasChanges: this.#hasChanges,
      hasHeartbeat: this.#hasHeartbeat,
      isIdleSinceRead: this.#idle !== undefined,
      isIdleSinceList: this.#idle?.isListed === true,
    });
    const mayBeSilent = isLong && this.#hasHeartbeat && next !== "list";
    if (mayBeSilent && (await this.#reopenIfSilent())) return;
    if (next !== "none") await this.#compare(next, activity);
  }

  async #noteActivity(round: RoundActivity): Promise<StoreActivity> {
    const present = await round.present();
    const idle = this.#idle;
    const upkeep = idle && (await round.upkeepSince(idle.until));
    const isIdle = idle && upkeep?.every((key) => !inRange(this.range, key));
    this.#idle = isIdle ? { ...idle, until: present } : undefined;
    return present;
  }

  get #count(): number | undefined {
    return this.#initial && this.#initial.count + this.#tally.added;
  }

  #startAt(revision: Revision): void {
    this.#start = revision;
    this.#position = revision;
    this.#tally = new KeyTally(revision);
    this.#initial = undefined;
    this.#idle = undefined;
  }

  #note({ events, revision }: WatchBatch): void {
    this.#position = revision;
    this.#heardAt = this.#deps.clock.monotonic();
    if (!this.#isCompared) return;
    const heartbeat = heartbeatOf(this.range);
    for (const event of events) {
      this.#tally.note(event);
      if (event.key === heartbeat) this.#hasHeartbeat = true;
      else this.#hasChanges = true;
    }
  }

  async #compare(how: "sample" | "list", activity: StoreActivity | undefined): Promise<void> {
    const { store, clock } = this.#deps;
    if (!this.#initial) await this.#countAtStart();
    const initial = this.#initial;
    if (!initial) return;
    const position = this.#position;
    const tally = this.#tally.copy();
    const count = initial.count + tally.added > SHORT_RANGE_MAX;
    const read = (revision?: Revision) =>
      how === "list"
        ? listKeys(store, this.range, { after: this.#start, revision })
        : sampleKeys(store, this.range, { limit: SHORT_RANGE_MAX, count, revision });
    const isActive = clock.monotonic() - this.#heardAt < ACTIVE_MS && position > this.#start;
    const present = isActive ? undefined : await read();
    // The watch may have started at a user's cursor.
    if (present) requireSince(position, present.revision);
    const isBehind = present !== undefined && !tally.explains(present, initial);
    let matched = isBehind ? undefined : present;
    if (!matched) {
      // If the position is compacted, so is the start of a new watch, which then fails.
      matched = await read(position).catch(ignoreLostHistory);
      if (matched && !tally.explains(matched, initial)) return this.#failAsLost();
      // An event that is on its way gets time to arrive.
      const arrivalMs = this.#options.check?.everyMs ? ACTIVE_MS : ARRIVAL_MS;
      if (present && !matched) clock.after(arrivalMs, () => this.#replaceIfAt(position));
      else if (present) this.#replaceIfAt(position);
    }
    const hasMoved = this.#position !== position;
    const isCurrent = matched && activity && matched.revision >= activity.revision;
    const isListed = matched?.checksum !== undefined;
    this.#idle = isCurrent ? { until: activity, isListed } : undefined;
    this.#readAt = clock.monotonic();
    this.#hasChanges = isBehind || hasMoved;
    if (!matched || !isListed || this.#initial !== initial) return;
    // While the watch is silent, the next round lists again.
    if (!isBehind || hasMoved) this.#listedAt = this.#readAt;
    if (initial.checksum === undefined) this.#adoptChecksum(matched, tally);
  }

  /** Without a checksum so far, only the remembered puts could show losses that cancel out. */
  #adoptChecksum(all: KeySample, tally: KeyTally): void {
    if (this.#deps.isBacklog && tally.hasForgotten(all)) this.#failAsLost();
    else this.#initial = tally.startOf(all);
  }

  /** If the start is compacted, nothing can show any more that no event was lost. */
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

  /** Only a long range needs the store's activity. */
  async #readStart(revision: Revision): Promise<KeySum & { readonly activity?: StoreActivity }> {
    const { store, isBacklog } = this.#deps;
    const first = await sampleKeys(store, this.range, { limit: SHORT_RANGE_MAX, revision });
    if (first.count <= SHORT_RANGE_MAX) return first;
    // A backlog needs no checksum to find a lost delete: the take of that task fails.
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
    if (now < Math.max(this.#heardAt, this.#heartbeatReadAt) + SILENCE_MS) return false;
    this.#heartbeatReadAt = now;
    const heartbeat = await store.get(heartbeatOf(this.range));
    const changedAt = this.#options.check?.changedAt?.() ?? 0;
    const isSilent = Math.max(heartbeat?.modRevision ?? 0, changedAt) > this.#position;
    if (isSilent) this.#reopen();
    return isSilent;
  }

  /** If the replacement is silent too, the consumer can at least read the range again. */
  #replaceIfAt(position: Revision): void {
    if (this.#position !== position || !this.#listening) return;
    if (this.#silentAt === this.#position) {
      this.#failAsLost();
      return;
    }
    this.#silentAt = this.#position;
    const reason = "The watch had gone silent.";
    publish("etask:watch:relisted", { range: this.range.start, reason });
    this.#reopen();
  }

  #reopen(): void {
    this.#listening?.abort();
  }

  #failAsLost(): void {
    this.#loss = new HistoryLostError(`The watch of ${this.range.start} has lost an event.`, 0);
    this.#listening?.abort();
  }
}
