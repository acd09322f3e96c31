/**
 * Compares a window with the store, where a watch may have lost events, and corrects it.
 *
 * A check reads one page of the keys below the horizon. Only tasks that the worker skips can make
 * these more than a page; the next check then continues behind it. A value is read only if the
 * window lacks its task, and no earlier pass has seen that.
 *
 * A pass over many pages takes long. So meanwhile each check has the watch opened again after the
 * previous one, which ends a silence and delivers what was lost since then.
 */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { afterKey, inRange, type KeyRange } from "../../store/range.ts";
import { requireSince } from "../../store/read-since.ts";
import type { RangePage, Revision, Store } from "../../store/store.ts";
import type { ReadyFeed } from "./ready-feed.ts";

/** Keys in a page beyond those in the window. */
const SKIPPED_MAX = 16;

/** What a check says about the watch. */
interface Checked {
  /** The revision of the newest task that it has found. */
  readonly newest: Revision;
  /** If its page was not all: the revision of the previous check. */
  readonly unprovenAfter?: Revision;
}

/** The checks of one window. */
export class WindowCheck {
  readonly #store: Store;
  readonly #feed: ReadyFeed;
  /** A task from up to this revision that is not in the window was left out on purpose. */
  #seen: Revision;
  #checkedAt: Revision;
  /** Where the current pass continues, and the revision at which it began. */
  #pass: { readonly from: string; readonly revision: Revision } | undefined;

  /** The window was read at `revision`. */
  constructor(store: Store, feed: ReadyFeed, revision: Revision) {
    this.#store = store;
    this.#feed = feed;
    this.#seen = revision;
    this.#checkedAt = revision;
  }

  /** Checks one page. Throws what the store throws. */
  async next(): Promise<Checked> {
    const { range, horizon, size } = this.#feed.window;
    const pass = this.#pass && this.#pass.from < horizon ? this.#pass : undefined;
    const start = pass?.from ?? range.start;
    if (start >= horizon) return { newest: 0 };
    const limit = Math.min(RANGE_LIMIT_MAX, size + SKIPPED_MAX);
    const page = await this.#store.range({ start, end: horizon }, { limit, keysOnly: true });
    const last = page.entries.at(-1);
    const end = page.more && last ? afterKey(last.key) : horizon;
    this.#removeGone({ start, end }, page);
    await this.#addMissing(page);
    const revision = Math.min(pass?.revision ?? page.revision, page.revision);
    this.#pass = page.more ? { from: end, revision } : undefined;
    if (!page.more) this.#seen = Math.max(this.#seen, revision);
    const newest = Math.max(0, ...page.entries.map(({ modRevision }) => modRevision));
    const unprovenAfter = this.#checkedAt;
    this.#checkedAt = page.revision;
    return pass || page.more ? { newest, unprovenAfter } : { newest };
  }

  #removeGone(range: KeyRange, { entries, revision }: RangePage): void {
    const { window } = this.#feed;
    const stored = new Set(entries.map(({ key }) => key));
    const gone = window.entries.filter(({ key }) => inRange(range, key) && !stored.has(key));
    for (const { key } of gone) window.remove(key, revision);
  }

  async #addMissing({ entries, revision }: RangePage): Promise<void> {
    const { window } = this.#feed;
    const known = new Map(window.entries.map(({ key, modRevision }) => [key, modRevision]));
    const missing = entries.filter((entry) => {
      const seen = Math.max(this.#seen, known.get(entry.key) ?? 0);
      return entry.modRevision > seen && window.wants(entry);
    });
    const [first, last] = [missing[0], missing.at(-1)];
    if (!first || !last) return;
    const page = await this.#store.range({ start: first.key, end: afterKey(last.key) });
    requireSince(revision, page.revision);
    for (const entry of page.entries) this.#feed.insert(entry);
  }
}
