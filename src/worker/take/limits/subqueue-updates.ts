/**
 * Feeds what a worker reads from the store into its table of subqueues (the waiting tasks with the
 * same limits and keys). There are two inputs: a listing, which delivers a page with the first
 * tasks of each subqueue, and the events of a watch. A deletion usually means that some worker has
 * taken the task, so it counts in the round-robin.
 *
 * The watch runs during the listing, so an event may be newer than a page that arrives after it.
 * There are two cases. A new subqueue that gets a task first ignores its page, and is read
 * separately; deletions that come first are applied to its page. A subqueue from an earlier listing
 * stays in use and records its events; when its page arrives, the page replaces its tasks, and the
 * events are applied again.
 *
 * An *evicted* subqueue has no tasks in memory, so only its position is updated.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { afterKey } from "../../../store/range.ts";
import type { Revision, WatchEvent } from "../../../store/store.ts";
import { rangeOfOwnSubqueue } from "../../../task/keys/limit-keys.ts";
import { readReady } from "../read-ready.ts";
import { recheckIfHeld } from "./paused-keys.ts";
import { type CachedSubqueue, limitsNeeded } from "./subqueue.ts";
import type { SubqueueHead } from "./subqueue-heads.ts";
import type { SubqueuesDeps, SubqueueTable } from "./subqueue-table.ts";

const UNLISTED_MAX = 20_000;

/** Keeps a {@link SubqueueTable} up to date. */
export class SubqueueUpdates {
  readonly #deps: SubqueuesDeps;
  readonly #table: SubqueueTable;
  /** The prefixes of subqueues from which a task was taken before the listing reached them. */
  readonly #servedUnlisted = new Set<string>();
  /** The revisions that have deleted those tasks, by their keys. */
  readonly #deletedUnlisted = new Map<string, Revision>();

  constructor(deps: SubqueuesDeps, table: SubqueueTable) {
    this.#deps = deps;
    this.#table = table;
  }

  /** Notes that all subqueues are being listed, and watched after this revision. */
  beginListing(after: Revision): void {
    const { choice, loader, cached } = this.#table;
    choice.watchedFrom ||= after;
    loader.isListing = true;
    for (const subqueue of cached.values()) subqueue.eventsToReplay = [];
  }

  /** Notes that the listing is complete. A subqueue that it did not reach was empty. */
  endListing(): void {
    this.#table.loader.isListing = false;
    this.#servedUnlisted.clear();
    this.#deletedUnlisted.clear();
    for (const subqueue of this.#table.cached.values()) {
      if (subqueue.eventsToReplay) this.#replace(subqueue, { entries: [], rest: 0 });
    }
    this.#deps.changed();
  }

  /** Applies the listing's page for one subqueue. */
  listed(page: SubqueueHead): void {
    const table = this.#table;
    const [first] = page.entries;
    if (!first || table.repositionIfEvicted(first.key)) return;
    const cached = table.cached.get(rangeOfOwnSubqueue(first.key).start);
    // Only a subqueue from an earlier listing records events.
    if (cached?.eventsToReplay) {
      this.#replace(cached, page);
      return;
    }
    const head = page.keysOnly?.[0] ?? readReady(first);
    const subqueue = cached ?? table.add(head);
    if (!subqueue) {
      // A damaged entry must not hide the tasks behind it.
      this.listed({ entries: page.entries.slice(1), rest: page.rest });
      return;
    }
    if (head)
      table.roundRobin.shuffleBacklog(subqueue, head.position.sequence, page.entries.length);
    if (this.#servedUnlisted.delete(subqueue.key))
      table.roundRobin.countStart(subqueue, head && limitsNeeded(head));
    if (!cached) this.#fill(subqueue, page, head);
    // The store would refuse to take a deleted task, but the attempt would use up its key's turn.
    for (const { key } of page.entries) {
      const deletedAt = this.#deletedUnlisted.get(key);
      if (deletedAt !== undefined) subqueue.feed.remove(key, deletedAt);
    }
    table.update(subqueue);
  }

  apply(event: WatchEvent): void {
    const table = this.#table;
    const { start } = rangeOfOwnSubqueue(event.key);
    const cached = table.cached.get(start);
    cached?.eventsToReplay?.push(event);
    if (this.#deps.settings.hasPausedTypes)
      recheckIfHeld(table, cached ?? table.evicted.get(start));
    if (event.type === "delete") {
      this.#applyDeletion(event, start, cached);
      return;
    }
    if (table.repositionIfEvicted(event.key)) return;
    const task = cached ? undefined : readReady(event.entry);
    const subqueue = cached ?? table.add(task);
    if (!subqueue) return;
    subqueue.feed.insert(event.entry, task);
    table.update(subqueue);
  }

  /**
   * Removes a task that has left the subqueue with the prefix `start`. If another worker has taken
   * it, that counts in the round-robin, even if the task was not in memory here.
   */
  #applyDeletion({ key, modRevision }: WatchEvent, start: string, subqueue?: CachedSubqueue): void {
    const table = this.#table;
    // Undefined if the task was not cached, or if this worker has removed it to take it.
    const removed = subqueue?.feed.remove(key, modRevision);
    table.picked.deleted(key, modRevision);
    this.#deps.permits.noteDequeued(key, removed);
    if (!subqueue) {
      const evicted = table.evicted.get(start);
      if (evicted) table.roundRobin.countStart(evicted);
      else if (table.loader.isListing && this.#servedUnlisted.size < UNLISTED_MAX) {
        this.#servedUnlisted.add(start);
        if (this.#deletedUnlisted.size < UNLISTED_MAX) this.#deletedUnlisted.set(key, modRevision);
      }
      return;
    }
    const { head, horizon } = subqueue.feed.window;
    const isBeyondCache = key >= horizon;
    // A task beyond the cache was never read, so the first task stands in for its limits.
    const task = removed ?? (isBeyondCache ? head : undefined);
    if (!task) return;
    if (removed) {
      table.choice.noteTakeByOther(subqueue, modRevision);
      table.waits.beginIfEmptied(subqueue);
    }
    const hasPeer = this.#deps.arbiter.hasPeerFor(task);
    // Without another worker for it, this deletion cannot be a take by someone else.
    if (!removed && !hasPeer) return;
    // Only with a peer can a subqueue be served twice in a round. The - 1 omits this subqueue.
    const otherSubqueues = hasPeer ? table.keyed.ready.size - 1 : 0;
    table.roundRobin.countPeerStart(subqueue, limitsNeeded(task), otherSubqueues);
    table.update(subqueue);
  }

  /** Fills an empty subqueue. `first` is the first entry, if that was decoded already. */
  #fill(subqueue: CachedSubqueue, page: SubqueueHead, first?: ReadyEntry): void {
    const { entries, rest, keysOnly, neighbours } = page;
    const { feed } = subqueue;
    const last = entries.at(-1);
    // Marks how far the subqueue is known: to its end, or to the last entry of the page.
    feed.window.extend(rest === 0 || !last ? feed.window.range.end : afterKey(last.key), rest);
    if (keysOnly) {
      for (const entry of keysOnly) feed.window.insert(entry);
      this.#table.loader.setKeysOnly(subqueue, neighbours);
      return;
    }
    for (const entry of entries) feed.insert(entry, entry.key === first?.key ? first : undefined);
  }

  /** Replaces the cached tasks of a subqueue with its new page, and applies its events again. */
  #replace(old: CachedSubqueue, page: SubqueueHead): void {
    const { head } = old.feed.window;
    const [first] = page.entries;
    // The old first task is missing from the page, so another worker has taken it.
    if (head && first && head.key < first.key)
      this.#table.roundRobin.countStart(old, limitsNeeded(head));
    const subqueue = this.#table.replaceWithEmpty(old);
    this.#fill(subqueue, page);
    for (const event of old.eventsToReplay ?? []) subqueue.feed.apply(event);
    this.#table.update(subqueue);
  }
}
