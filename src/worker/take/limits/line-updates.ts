/**
 * Applies a listing of all lines and the events of the watch to the table of lines.
 *
 * The watch runs during the listing, so an event may be newer than the page that comes after it.
 * A new line that gets an event first ignores its page, and is read separately. A line from an
 * earlier listing stays in use until its page replaces it, and then replays its events.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { afterKey } from "../../../store/range.ts";
import type { Revision, WatchEvent } from "../../../store/store.ts";
import { lineRange } from "../../../task/keys/limit-keys.ts";
import { readReady } from "../read-ready.ts";
import { type CachedLine, limitsNeeded } from "./line.ts";
import type { LineHead } from "./line-heads.ts";
import type { LinesDeps, LineTable } from "./line-table.ts";

const SERVED_UNLISTED_MAX = 20_000;

/** Keeps a {@link LineTable} up to date. */
export class LineUpdates {
  readonly #deps: LinesDeps;
  readonly #table: LineTable;
  /** The keys of lines from which a task was taken before they were listed. */
  readonly #servedUnlisted = new Set<string>();

  constructor(deps: LinesDeps, table: LineTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /** Notes that all lines are being listed, and watched after this revision. */
  beginListing(after: Revision): void {
    const { choice, loader, cached } = this.#table;
    choice.watchedFrom ||= after;
    loader.isListing = true;
    for (const line of cached.values()) line.eventsToReplay = [];
  }

  /** Notes that the listing is complete. A line that it did not reach was empty. */
  endListing(): void {
    this.#table.loader.isListing = false;
    this.#servedUnlisted.clear();
    for (const line of this.#table.cached.values()) {
      if (line.eventsToReplay) this.#replace(line, { entries: [], rest: 0 });
    }
    this.#deps.changed();
  }

  /** Adds the first tasks of a line. */
  listed(page: LineHead): void {
    const table = this.#table;
    const [first] = page.entries;
    if (!first || table.noteIfEvicted(first.key)) return;
    const known = table.cached.get(lineRange(first.key).start);
    if (known?.eventsToReplay) {
      this.#replace(known, page);
      return;
    }
    const head = page.stubs?.[0] ?? readReady(first);
    const line = known ?? table.add(head);
    if (!line) {
      // A damaged entry must not hide the tasks behind it.
      this.listed({ entries: page.entries.slice(1), rest: page.rest });
      return;
    }
    if (head) table.roundRobin.found(line, head.position.sequence, page.entries.length);
    if (this.#servedUnlisted.delete(line.key))
      table.roundRobin.had(line, head && limitsNeeded(head));
    if (!known) this.#fill(line, page, head);
    table.update(line);
  }

  /** Applies an event of the watch. */
  apply(event: WatchEvent): void {
    const table = this.#table;
    const { start } = lineRange(event.key);
    const known = table.cached.get(start);
    known?.eventsToReplay?.push(event);
    if (event.type === "delete") {
      this.#applyDeletion(event, start, known);
      return;
    }
    if (table.noteIfEvicted(event.key)) return;
    const task = known ? undefined : readReady(event.entry);
    const line = known ?? table.add(task);
    if (!line) return;
    line.feed.insert(event.entry, task);
    table.update(line);
  }

  /** Another worker's take counts in the round-robin, even if its task was not cached. */
  #applyDeletion({ key, modRevision }: WatchEvent, start: string, line?: CachedLine): void {
    const table = this.#table;
    const gone = line?.feed.window.remove(key, modRevision);
    table.picked.deleted(key, modRevision);
    this.#deps.permits.deleted(key, gone);
    if (!line) {
      const evicted = table.evicted.get(start);
      if (evicted) table.roundRobin.had(evicted);
      else if (table.loader.isListing && this.#servedUnlisted.size < SERVED_UNLISTED_MAX) {
        this.#servedUnlisted.add(start);
      }
      return;
    }
    const { head, horizon } = line.feed.window;
    const task = gone ?? (key >= horizon ? head : undefined);
    if (!task) return;
    if (gone) {
      table.choice.takenByOther(line, modRevision);
      table.waits.takenFrom(line);
    }
    const hasPeer = this.#deps.turns.hasPeerFor(task);
    if (!gone && !hasPeer) return;
    const others = hasPeer ? table.keyed.ready.size - 1 : 0;
    table.roundRobin.hadElsewhere(line, limitsNeeded(task), others);
    table.update(line);
  }

  /** Fills an empty line. `first` is the first entry, if that was decoded already. */
  #fill(
    line: CachedLine,
    { entries, rest, stubs, neighbours }: LineHead,
    first?: ReadyEntry,
  ): void {
    const { feed } = line;
    const last = entries.at(-1);
    feed.window.extend(rest === 0 || !last ? feed.window.range.end : afterKey(last.key), rest);
    if (stubs) {
      for (const stub of stubs) feed.window.insert(stub);
      this.#table.loader.setKeysOnly(line, neighbours);
      return;
    }
    for (const entry of entries) feed.insert(entry, entry.key === first?.key ? first : undefined);
  }

  #replace(old: CachedLine, page: LineHead): void {
    const { head } = old.feed.window;
    const [first] = page.entries;
    // Another worker has taken it unseen.
    if (head && first && head.key < first.key) this.#table.roundRobin.had(old, limitsNeeded(head));
    const line = this.#table.clear(old);
    this.#fill(line, page);
    for (const event of old.eventsToReplay ?? []) line.feed.apply(event);
    this.#table.update(line);
  }
}
