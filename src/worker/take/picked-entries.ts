import type { Revision } from "../../store/store.ts";

/** The most entries that are remembered. The oldest is dropped first. */
const PICKED_MAX = 4_096;

/**
 * Identifies a ready entry. If a task returns to the same key, as for a retry, its new entry has a
 * later revision.
 */
export interface EntryVersion {
  readonly key: string;
  readonly modRevision: Revision;
}

/**
 * Keeps a worker from trying to take the same task twice.
 *
 * The worker picks a task, and then commits the take, which deletes the task's ready entry.
 * Meanwhile a late watch event or a read may still show the entry. So picked entries are remembered
 * here, until the watch reports their deletion.
 */
export class PickedEntries {
  /** The revision of each picked entry, by key. */
  readonly #revisions = new Map<string, Revision>();
  /** Entries up to this revision may have been dropped because the map was full. */
  #droppedUpTo: Revision = 0;

  add(entry: EntryVersion): void {
    if (this.has(entry)) return;
    this.#revisions.set(entry.key, entry.modRevision);
    if (this.#revisions.size <= PICKED_MAX) return;
    const [key, revision] = this.#revisions.entries().next().value as [string, Revision];
    this.#revisions.delete(key);
    this.#droppedUpTo = Math.max(this.#droppedUpTo, revision);
  }

  /** Whether this entry was picked, or a later one at its key. */
  has({ key, modRevision }: EntryVersion): boolean {
    return (this.#revisions.get(key) ?? 0) >= modRevision;
  }

  /** Undoes {@link add}. */
  forget({ key, modRevision }: EntryVersion): void {
    if (this.#revisions.get(key) === modRevision) this.#revisions.delete(key);
  }

  /** Notes that the store has deleted a key at `revision`. */
  deleted(key: string, revision: Revision): void {
    if ((this.#revisions.get(key) ?? revision) < revision) this.#revisions.delete(key);
  }

  /**
   * Whether an entry that was picked has certainly been deleted since. Such an entry must not be
   * put back into memory: no further event would remove it, and the worker would stop idle tasks to
   * free a slot for a task that does not exist.
   */
  wasDeleted(entry: EntryVersion): boolean {
    return !this.has(entry) && entry.modRevision > this.#droppedUpTo;
  }
}
