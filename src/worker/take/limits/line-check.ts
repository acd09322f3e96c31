/**
 * Checks the watch of a queue's lines on a store that may lose events. It compares the store with
 * what the watch has delivered, so it reads no values and does not touch the lines.
 *
 * Each check reads one page of keys. If that is the whole range, it shows every lost event.
 * Otherwise three things share the work:
 *
 * - The watch is reopened after its last event. That ends a silence, and delivers what was lost
 *   since then.
 * - If there were events, one before them may be lost. So the store counts its keys, and the result
 *   must match the events. Lines in which nothing happens are not counted.
 * - The page moves through the range, and in time finds a put that both have missed.
 */
import { pause, type Runtime } from "../../../base/async/loop.ts";
import { afterKey, type KeyRange } from "../../../store/range.ts";
import { requireSince } from "../../../store/read-since.ts";
import type { Entry, Revision, Store, WatchEvent } from "../../../store/store.ts";

const PERIOD_MS_MIN = 120_000;
/** A reopened watch needs the history since the last check, and the Beat keeps 3 minutes of it. */
const PERIOD_MS_MAX = 160_000;
/** How long an event may be under way before it counts as lost. */
const LAG_MS = 10_000;
const PAGE = 32;
const PUTS_MAX = 10_000;

/** Context of a {@link LineCheck}. */
interface LineCheckDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly range: KeyRange;
  /** Replaces the watch with one that starts after this revision. */
  reopen(after: Revision): void;
}

/** What the store had at one revision. */
interface Sample {
  readonly revision: Revision;
  readonly entries: readonly Entry[];
  /** Whether these are all entries of the range. */
  readonly isWhole: boolean;
  /** The number of keys in the range, if known. */
  readonly count: number | undefined;
}

/** The checks from one read of all lines until the next. */
export class LineCheck {
  readonly #deps: LineCheckDeps;
  readonly #readAt: Revision;
  /** The revisions of delivered puts whose keys still exist. Complete after `#putsSince`. */
  readonly #puts = new Map<string, Revision>();
  #putsSince: Revision;
  /** The number of keys according to the events. */
  #count: number;
  #countedAt: Revision;
  #checkedAt: Revision;
  #lastEventAt: Revision;
  #cursor: string;
  /** The events since the current check began. */
  #meanwhile: WatchEvent[] | undefined;

  /** The range had `count` keys at `revision`, after which the watch starts. */
  constructor(deps: LineCheckDeps, revision: Revision, count: number) {
    this.#deps = deps;
    this.#readAt = revision;
    this.#putsSince = revision;
    this.#count = count;
    this.#countedAt = revision;
    this.#checkedAt = revision;
    this.#lastEventAt = revision;
    this.#cursor = deps.range.start;
  }

  /** Notes an event that the watch has delivered. */
  note(event: WatchEvent): void {
    this.#lastEventAt = event.modRevision;
    this.#count += keysAddedBy(event);
    this.#meanwhile?.push(event);
    if (event.type === "put") this.#puts.set(event.key, event.modRevision);
    else this.#puts.delete(event.key);
    if (this.#puts.size <= PUTS_MAX) return;
    this.#puts.clear();
    this.#putsSince = event.modRevision;
  }

  /** Resolves when an event was lost, or `signal` aborts. Never rejects. */
  async untilLoss(signal: AbortSignal): Promise<void> {
    const { runtime } = this.#deps;
    const periodMs = () => PERIOD_MS_MIN + (PERIOD_MS_MAX - PERIOD_MS_MIN) * runtime.random.next();
    await pause(runtime, periodMs(), signal);
    while (!signal.aborted) {
      const verdict = await this.#check(signal).catch(() => "unknown");
      this.#meanwhile = undefined;
      if (verdict === "lost") return;
      await pause(runtime, verdict === "unknown" ? LAG_MS : periodMs(), signal);
    }
  }

  async #check(signal: AbortSignal): Promise<"lost" | "complete"> {
    const meanwhile: WatchEvent[] = [];
    this.#meanwhile = meanwhile;
    const sample = await this.#read();
    // The last event of idle lines is soon compacted, unlike the revision of the last check.
    if (!sample.isWhole) this.#deps.reopen(Math.max(this.#lastEventAt, this.#checkedAt));
    this.#checkedAt = sample.revision;
    if (this.#matches(sample, meanwhile)) return "complete";
    await pause(this.#deps.runtime, LAG_MS, signal);
    return this.#matches(sample, meanwhile) ? "complete" : "lost";
  }

  async #read(): Promise<Sample> {
    const { store, range } = this.#deps;
    const since = Math.max(this.#lastEventAt, this.#checkedAt);
    const rest = { start: this.#cursor, end: range.end };
    const { entries, more, revision } = await store.range(rest, { limit: PAGE, keysOnly: true });
    requireSince(since, revision);
    const isWhole = rest.start === range.start && !more;
    let count = isWhole ? entries.length : undefined;
    if (!isWhole && this.#lastEventAt > this.#countedAt) {
      count = (await store.range(range, { limit: 1, keysOnly: true, count: true, revision })).count;
    }
    if (count !== undefined) this.#countedAt = revision;
    const last = entries.at(-1);
    this.#cursor = more && last ? afterKey(last.key) : range.start;
    return { revision, entries, isWhole, count };
  }

  /** Whether the delivered events explain the sample. The watch may be ahead of it. */
  #matches(sample: Sample, meanwhile: readonly WatchEvent[]): boolean {
    const later = meanwhile.filter(({ modRevision }) => modRevision > sample.revision);
    const added = later.reduce((sum, event) => sum + keysAddedBy(event), 0);
    if (sample.count !== undefined && sample.count + added !== this.#count) return false;
    const changed = new Set(later.map(({ key }) => key));
    // A few tasks are cheap to read again, so forgotten puts get no benefit of the doubt.
    const trusted = sample.isWhole ? this.#readAt : this.#putsSince;
    return sample.entries.every(
      ({ key, modRevision }) =>
        modRevision <= trusted || this.#puts.get(key) === modRevision || changed.has(key),
    );
  }
}

function keysAddedBy(event: WatchEvent): number {
  if (event.type === "delete") return -1;
  return event.entry.version === 1 ? 1 : 0;
}
