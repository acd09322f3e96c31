/**
 * # A view of the store for those who repeat the same reads in rounds
 *
 * The checks run in every round, because findings depend on the time. Their reads need not.
 *
 * - **While the store is quiet,** one watch of all keys keeps the pages current (`quiet-watch.ts`).
 *   A read is repeated only if a key of its range was created or deleted.
 * - **Otherwise** nothing is watched, and every read goes to the store.
 * - A read that returned large values is repeated for its keys, and for the values that changed.
 *
 * Every answer is what the store held at the answer's revision. That is never older than the start
 * of the round, or than an earlier answer. So the view changes no finding, and delays none.
 */
import { inLanes } from "../../base/async/lanes.ts";
import type { Clock } from "../../base/time/clock.ts";
import { QUIET_MAX, QuietWatch } from "../../coordination/quiet-watch.ts";
import type { Epoch } from "../../store/epochs.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { keyRange, sizeOf } from "../../store/range.ts";
import type {
  Entry,
  KeyRange,
  RangeOptions,
  RangePage,
  Revision,
  Store,
} from "../../store/store.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { KeptPages } from "./kept-pages.ts";

/** Least time between two watches, because each may receive a large commit before it ends. */
const WATCH_EVERY_MS = 60_000;
/** If more of a page's entries have changed, the whole page is read. */
const CHANGED_MAX = { share: 0.1, entries: 16 };
/** Other work gets a turn after answers of this size, which their readers have to parse. */
const TURN_BYTES = 262_144;

/** Call {@link beginRound} before each round. Closing the view leaves the store open. */
export class ReadCache extends PassingStore {
  readonly #clock: Clock;
  #pages = new KeptPages();
  #epoch: Epoch | undefined;
  #watch: QuietWatch | undefined;
  #watchedAt = Number.NEGATIVE_INFINITY;
  /** The revision at the start of the round, and the highest that the store has shown since. */
  #roundRevision = Number.NEGATIVE_INFINITY;
  #newest: Revision = 0;
  #turnBytes = 0;
  #isClosed = false;

  constructor(store: Store, clock: Clock) {
    super(store);
    this.#clock = clock;
  }

  /** Makes one read. Later reads of the view see all commits that resolved before this call. */
  async beginRound(): Promise<void> {
    const known = Math.max(this.#newest, this.#watch?.position ?? 0);
    const revision = await currentRevision(this.below);
    // After a restore, the same revision may stand for another value.
    if (revision < known || this.#epoch !== this.epochs?.current) this.#forget();
    const isQuiet = revision - this.#roundRevision <= QUIET_MAX.revisions;
    this.#roundRevision = revision;
    this.#newest = Math.max(this.#newest, revision);
    this.#pages.beginRound();
    if (this.#watch?.isOver === false) this.#watch.beginRound();
    else if (isQuiet) this.#watchAfter(revision);
  }

  override async get(key: string): Promise<Entry | undefined> {
    return (await this.range(keyRange(key), { limit: 1 })).entries[0];
  }

  override async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    const watch = this.#watch;
    await watch?.reach(options.revision ?? this.#newest);
    if (!watch || watch.isOver) return this.#read(range, options);
    const { revision = watch.position } = options;
    const page = this.#pages.answer(range, { ...options, revision });
    if (!page) return this.#read(range, options);
    this.#turnBytes += sizeOf(page.entries);
    if (this.#turnBytes > TURN_BYTES) {
      await new Promise<void>((resolve) => this.#clock.nextTurn(resolve));
      this.#turnBytes = 0;
    }
    return { ...page, revision };
  }

  override async close(): Promise<void> {
    this.#isClosed = true;
    this.#forget();
  }

  #watchAfter(revision: Revision): void {
    const now = this.#clock.monotonic();
    if (this.#isClosed || now - this.#watchedAt < WATCH_EVERY_MS) return;
    const pages = this.#pages;
    pages.outdate();
    this.#watchedAt = now;
    this.#watch = new QuietWatch(this.below, this.#clock, revision, (event) => pages.apply(event));
  }

  #forget(): void {
    this.#watch?.end();
    this.#watch = undefined;
    this.#pages = new KeptPages();
    this.#epoch = this.epochs?.current;
    this.#newest = 0;
  }

  async #read(range: KeyRange, options: RangeOptions): Promise<RangePage> {
    const pages = this.#pages;
    // A count is not worth the risk of making it twice.
    const known =
      options.keysOnly || options.count ? undefined : pages.largeEntries(range, options);
    const updated = known && (await readChanged(this.below, range, options, known));
    const page = updated ?? (await this.below.range(range, options));
    this.#newest = Math.max(this.#newest, page.revision);
    const isCurrent = this.#watch?.isOver === false && this.#watch.position <= page.revision;
    pages.keep(range, options, page, isCurrent);
    return page;
  }
}

/** Reads a page without the values that are `known`; `undefined` if too many have changed. */
async function readChanged(
  store: Store,
  range: KeyRange,
  options: RangeOptions,
  known: readonly Entry[],
): Promise<RangePage | undefined> {
  const page = await store.range(range, { ...options, keysOnly: true });
  // The store has ignored the option.
  if (sizeOf(page.entries) > 0) return page;
  const byKey = new Map<string, Entry | undefined>(known.map((entry) => [entry.key, entry]));
  const changed = page.entries.filter(
    (each) => byKey.get(each.key)?.modRevision !== each.modRevision,
  );
  const most = Math.min(CHANGED_MAX.entries, Math.ceil(CHANGED_MAX.share * known.length));
  if (changed.length > most) return undefined;
  await inLanes(changed, async ({ key }) => byKey.set(key, await store.get(key)));
  const entries = page.entries.flatMap(({ key, modRevision }) => {
    const entry = byKey.get(key);
    return entry?.modRevision === modRevision ? [entry] : [];
  });
  return entries.length === page.entries.length ? { ...page, entries } : undefined;
}
