/**
 * Merges many commits into one, so that a series of dependent enqueues needs a single write.
 *
 * A *draft* wraps a store (`below`), and ordinary operations run on it unchanged. It checks the
 * guards of their commits itself, keeps their writes in memory, and shows those to later reads. At
 * the end, `send` commits one part with the last write of each key.
 * Its guards require that every key which was checked or read by `get` is unchanged. So if it
 * applies, the commits would have had the same results one after another.
 *
 * The revisions of a draft are provisional, so an operation must not store or return them. A draft
 * throws where it cannot stand in for the store. To the operation that is like an outage: what it
 * has committed so far stays valid.
 */
import {
  checkCommit,
  limitsOf,
  MERGED_OPS_MAX,
  partBytes,
  RANGE_LIMIT_MAX,
} from "../../store/limits.ts";
import { guardHolds, keyUnchanged, type Part, type Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Entry, PartResult, RangeOptions, RangePage, Revision } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";

/** The draft's revisions count up from here, above every revision of a real store. */
const PROVISIONAL: Revision = 2 ** 52;
/** The size at which a draft is full: far below the limit of a commit, as a codec may add to it. */
const BYTES_MAX = 4_194_304;

/** Collects commits until {@link DraftStore.send}. */
export class DraftStore extends PassingStore {
  /** The entries as they were first read; `undefined` for absent keys. */
  readonly #stored = new Map<string, Entry | undefined>();
  /** The entries as operations see them: `#stored` with the draft's writes applied. */
  readonly #current = new Map<string, Entry | undefined>();
  /** The ranges of which all entries are known. */
  readonly #ranges: KeyRange[] = [];
  /** The keys that must be unchanged in the store when the draft is sent. */
  readonly #guarded = new Set<string>();
  readonly #writes = new Map<string, Write>();
  readonly #whenApplied: (() => void)[] = [];
  #revision = PROVISIONAL;

  /** Whether the draft should be sent before further operations begin. */
  get isFull(): boolean {
    const writes = [...this.#writes.values()];
    return writes.length > MERGED_OPS_MAX / 2 || partBytes({ guards: [], writes }) > BYTES_MAX;
  }

  /** Caches an entry that the caller has read already, which saves reading it again. */
  assume(entry: Entry): void {
    this.#remember(entry.key, entry);
  }

  /** Calls `act` if the draft is applied. */
  whenApplied(act: () => void): void {
    this.#whenApplied.push(act);
  }

  override async get(key: string): Promise<Entry | undefined> {
    if (!this.#isKnown(key)) this.#remember(key, await this.below.get(key));
    // A key that was written without a read does not depend on what the store has.
    if (this.#stored.has(key) || !this.#writes.has(key)) this.#guarded.add(key);
    return this.#current.get(key);
  }

  override async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    const { limit = RANGE_LIMIT_MAX, revision = this.#revision, count } = options;
    if (revision !== this.#revision || count) throw unsupported("count keys or read the past");
    if (!this.#ranges.some(({ start, end }) => start <= range.start && range.end <= end)) {
      const page = await this.below.range(range, { limit });
      if (page.more) throw unsupported("read more than a page");
      for (const entry of page.entries) this.#remember(entry.key, entry);
      this.#ranges.push(range);
    }
    const keys = [...this.#current.keys()].filter((key) => inRange(range, key)).sort();
    const all = keys.flatMap((key) => this.#current.get(key) ?? []);
    return { entries: all.slice(0, limit), more: all.length > limit, revision: this.#revision };
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    checkCommit(parts, limitsOf(this));
    if (parts.length > 1) throw unsupported("commit several parts");
    const [{ guards, writes, otherwise = [] }] = parts as readonly [Part];
    // A part's `otherwise` names the keys to return if its guards fail.
    const keys = [...guards.map(({ key }) => key), ...otherwise];
    await Promise.all(keys.map((key) => this.get(key)));
    if (!guards.every((guard) => guardHolds(guard, this.#current.get(guard.key)))) {
      const reads = otherwise.map((key) => this.#current.get(key));
      return [{ applied: false, revision: this.#revision, reads }];
    }
    // Merged into one put, a key that is deleted and created again would keep its `createRevision`.
    if (writes.some(({ op, key }) => op === "put" && this.#writes.get(key)?.op === "delete")) {
      throw unsupported("create a key again");
    }
    this.#revision += 1;
    for (const write of writes) this.#write(write);
    return [{ applied: true, revision: this.#revision, reads: [] }];
  }

  /**
   * Commits the draft, and returns whether that was applied. After a lost response the store cannot
   * tell, so the draft may have been applied although the result is false.
   */
  async send(): Promise<boolean> {
    if (this.#writes.size === 0) return true;
    const asRead = (key: string) => keyUnchanged(key, this.#stored.get(key)?.modRevision ?? 0);
    const guards = [...this.#guarded].map(asRead);
    const writes = [...this.#writes.values()];
    const [result] = await this.below.commit([{ guards, writes, isMerged: true }]);
    if (!result?.applied) return false;
    for (const act of this.#whenApplied) act();
    return true;
  }

  #isKnown(key: string): boolean {
    return this.#current.has(key) || this.#ranges.some((range) => inRange(range, key));
  }

  #remember(key: string, entry: Entry | undefined): void {
    if (this.#isKnown(key)) return;
    this.#stored.set(key, entry);
    this.#current.set(key, entry);
  }

  #write(write: Write): void {
    const { key } = write;
    this.#writes.set(key, write);
    if (write.op === "delete") return void this.#current.set(key, undefined);
    const before = this.#current.get(key);
    this.#current.set(key, {
      key,
      value: write.value,
      createRevision: before?.createRevision ?? this.#revision,
      modRevision: this.#revision,
      version: (before?.version ?? 0) + 1,
    });
  }
}

/** The error for what a draft cannot do. `"no"` says that nothing was applied. */
function unsupported(what: string): StoreUnavailableError {
  return new StoreUnavailableError(`A draft cannot ${what}.`, "no");
}
