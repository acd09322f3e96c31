import type { Revision } from "../../store/store.ts";

const PICKED_MAX = 4_096;

/** Identifies a ready entry. If a task returns to the same key, its entry has a later revision. */
export interface EntryVersion {
  readonly key: string;
  readonly modRevision: Revision;
}

/**
 * The ready entries that this worker has picked for a take, until the watch reports their deletion.
 * This keeps a late event or read from offering the same task again.
 */
export class PickedEntries {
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
   * Whether a picked entry was certainly deleted since. It must not be put back then: no further
   * event would remove it, and idle tasks would be stopped for it.
   */
  wasDeleted(entry: EntryVersion): boolean {
    return !this.has(entry) && entry.modRevision > this.#droppedUpTo;
  }
}
