/**
 * One watch on a store that may lose events, and its check.
 *
 * A check reads the range's first keys and counts the others. If the delivered events do not
 * explain that, there are two cases:
 *
 * - They do not explain the range as of the watch's own position either. Then an event was lost
 *   before a later one, and the consumer gets `HISTORY_LOST`.
 * - The watch is silent. It is opened again at its position, and the consumer notices nothing. If
 *   that does not help, it gets `HISTORY_LOST` too.
 *
 * Where that read would cost too much (`choose-check.ts`), a missed heartbeat shows the silence. If
 * the range has no heartbeat, a silence suffices to open the watch again.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { KeyRange } from "../../store/range.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Revision, Store, WatchBatch, WatchOptions } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { heartbeatOf } from "../heartbeats.ts";
import { ignoreLostHistory } from "../until-keys.ts";
import { chooseCheck, SHORT_RANGE_MAX, SILENCE_MS } from "./choose-check.ts";
import { type KeySample, KeyTally } from "./key-tally.ts";

/** The first check needs the history of the start. Most watches end sooner, and cost nothing. */
const FIRST_CHECK_MS = 1_000;
const CHECK_MS = 20_000;
/** Other workers search a backlog whose owner misses its tasks, so its check may wait longer. */
const BACKLOG_CHECK_MS = 40_000;
/** A watch that has delivered something within this time is not silent. */
const ACTIVE_MS = 1_000;
/** An event may be on its way for this long, unless the consumer asks for frequent checks. */
const ARRIVAL_MS = 10_000;
/** The least time between two replacements without a read. The Beat keeps 3 minutes of history. */
const REOPEN_MS = 55_000;
/** A new watch is cheap if it has to pass at most this many revisions. */
const REPLAYED_MAX = 100;

/** Context of a {@link CheckedWatch}. */
interface CheckedWatchDeps {
  readonly store: Store;
  readonly clock: Clock;
  /** Whether the range is one in which many tasks may wait for long. */
  readonly isBacklog: boolean;
  /** The revision of the last batch that any watch of the store has delivered. */
  lastDelivered(): Revision;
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
  /** The number of keys at `#start`, from the first check on. */
  #initialCount: number | undefined;
  #isNew = true;
  #readAt = Number.NEGATIVE_INFINITY;
  /** The last revision at which a read has found the range as the events say. */
  #matchedAt: Revision = 0;
  /** Whether anything but heartbeats has arrived since the last read, or is known to be missing. */
  #hasChanges = false;
  #hasHeartbeat = false;
  #heardAt: number;
  #heartbeatReadAt = Number.NEGATIVE_INFINITY;
  /** When it was last replaced because of a silence, and the store's revision then. */
  #reopened: { readonly at: number; readonly revision: Revision } | undefined;
  /** The position at which a read has last shown it to be silent. */
  #silentAt: Revision | undefined;
  /** Ends the store's watch. Absent while the consumer is busy, and so falls behind by itself. */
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
  async check(currentRevision: () => Promise<Revision>): Promise<void> {
    if (this.#isNew && this.#isCompared) {
      this.#isNew = false;
      return this.#countAtStart();
    }
    if (!this.#listening) return;
    const { isHuge, lacksHeartbeat, spotCheck } = this.#options.check ?? {};
    spotCheck?.();
    if (lacksHeartbeat) return this.#reopenIfSilent(currentRevision);
    if (isHuge) return this.#checkHeartbeat();
    if (spotCheck) return;
    const { clock, isBacklog } = this.#deps;
    const count = this.#count ?? 0;
    const isLongBacklog = isBacklog && count > SHORT_RANGE_MAX;
    const isCheapToReopen =
      isLongBacklog &&
      !this.#mayAllBeStalled &&
      (await currentRevision()) - this.#resumesAfter <= REPLAYED_MAX;
    const next = chooseCheck({
      count,
      sinceReadMs: clock.monotonic() - this.#readAt,
      sinceBatchMs: clock.monotonic() - this.#heardAt,
      hasChanges: this.#hasChanges,
      hasHeartbeat: this.#hasHeartbeat,
      isCheapToReopen,
    });
    if (next === "compare") await this.#compare();
    else if (next === "heartbeat") await this.#checkHeartbeat();
    else if (next === "reopen") await this.#reopenIfSilent(currentRevision);
  }

  get #count(): number | undefined {
    return this.#initialCount === undefined ? undefined : this.#initialCount + this.#tally.added;
  }

  /**
   * Where a watch resumes that is replaced without a read. The last event of a quiet range is soon
   * compacted, so it is where its predecessor was opened: each change is offered to two watches.
   */
  get #resumesAfter(): Revision {
    return Math.max(this.#position, this.#reopened?.revision ?? 0, this.#matchedAt);
  }

  /** Watches share a connection, so a second silence means nothing unless others have delivered. */
  get #mayAllBeStalled(): boolean {
    const proven = Math.max(this.#position, this.#matchedAt, this.#deps.lastDelivered());
    return this.#resumesAfter > proven;
  }

  #startAt(revision: Revision): void {
    this.#start = revision;
    this.#position = revision;
    this.#tally = new KeyTally(revision);
    this.#initialCount = undefined;
  }

  #note({ events, revision }: WatchBatch): void {
    this.#position = revision;
    this.#heardAt = this.#deps.clock.monotonic();
    this.#reopened = undefined;
    if (!this.#isCompared) return;
    const heartbeat = heartbeatOf(this.range);
    for (const event of events) {
      this.#tally.note(event);
      if (event.key === heartbeat) this.#hasHeartbeat = true;
      else this.#hasChanges = true;
    }
  }

  async #compare(): Promise<void> {
    const { clock, isBacklog } = this.#deps;
    if (this.#initialCount === undefined) await this.#countAtStart();
    const initialCount = this.#initialCount;
    if (initialCount === undefined) return;
    const position = this.#position;
    const tally = this.#tally.copy();
    const isLong = initialCount + tally.added > SHORT_RANGE_MAX;
    const isActive = clock.monotonic() - this.#heardAt < ACTIVE_MS && position > this.#start;
    const present = isActive ? undefined : await this.#read(isLong);
    if (present) requireSince(position, present.revision);
    const isBehind = present !== undefined && !tally.explains(present, initialCount);
    if (present && !isBehind) {
      // Two losses can cancel out in the count. A short backlog is cheap to read again.
      const hasLeftovers = isBacklog && !isLong && !this.#hasChanges;
      if (hasLeftovers && tally.hasForgotten(present)) return this.#lose();
      this.#matchedAt = present.revision;
    } else {
      // If the position is compacted, so is the start of a new watch, which then fails.
      const past = await this.#read(isLong, position).catch(ignoreLostHistory);
      if (past && !tally.explains(past, initialCount)) return this.#lose();
      // So an event that is on its way gets time to arrive.
      const arrivalMs = this.#options.check?.everyMs ? ACTIVE_MS : ARRIVAL_MS;
      if (present && !past) clock.after(arrivalMs, () => this.#replaceIfAt(position));
      else if (present) this.#replaceIfAt(position);
    }
    this.#readAt = clock.monotonic();
    this.#hasChanges = isBehind || this.#position !== position;
  }

  /** If the start is compacted, nothing can show any more that no event was lost. */
  async #countAtStart(): Promise<void> {
    const start = this.#start;
    const first = await this.#read(false, start).catch(ignoreLostHistory);
    const sample = first && first.count > SHORT_RANGE_MAX ? await this.#read(true, start) : first;
    if (this.#start !== start) return;
    if (!sample) return this.#lose();
    this.#initialCount = sample.count;
    // A long range need not be counted again at once.
    if (sample.count > SHORT_RANGE_MAX) this.#readAt = this.#deps.clock.monotonic();
  }

  /** Without `counts`, a count above {@link SHORT_RANGE_MAX} only means that there are more. */
  async #read(counts: boolean, revision?: Revision): Promise<KeySample> {
    if (revision === 0) return { entries: [], count: 0, revision };
    const options = {
      limit: SHORT_RANGE_MAX,
      keysOnly: true,
      count: counts,
      ...(revision && { revision }),
    };
    const page = await this.#deps.store.range(this.range, options);
    return { ...page, count: page.count ?? page.entries.length + Number(page.more) };
  }

  async #reopenIfSilent(currentRevision: () => Promise<Revision>): Promise<void> {
    const at = this.#deps.clock.monotonic();
    const before = this.#reopened;
    if (at < (before ? before.at + REOPEN_MS : this.#heardAt + SILENCE_MS)) return;
    const position = this.#position;
    const revision = await currentRevision();
    if (this.#position !== position) return;
    // Only a backlog may skip: it is counted now and then, and other workers search it.
    if (this.#resumesAfter > position && !this.#deps.isBacklog) return this.#lose();
    this.#position = this.#resumesAfter;
    this.#reopened = { at, revision };
    if (revision > this.#position) this.#reopen();
  }

  /** A silence alone proves nothing, because there may be no Beat. */
  async #checkHeartbeat(): Promise<void> {
    const { store, clock } = this.#deps;
    if (clock.monotonic() < Math.max(this.#heardAt, this.#heartbeatReadAt) + SILENCE_MS) return;
    this.#heartbeatReadAt = clock.monotonic();
    const heartbeat = await store.get(heartbeatOf(this.range));
    if (heartbeat && heartbeat.modRevision > this.#position) this.#reopen();
  }

  /** If the replacement is silent too, the consumer can at least read the range again. */
  #replaceIfAt(position: Revision): void {
    if (this.#position !== position || !this.#listening) return;
    if (this.#silentAt === this.#position) {
      this.#lose();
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

  #lose(): void {
    this.#loss = new HistoryLostError(`The watch of ${this.range.start} has lost an event.`, 0);
    this.#listening?.abort();
  }
}
