import { inRange, type KeyRange } from "../range.ts";
import type { Revision, WatchEvent } from "../store.ts";
import type { HintedKey } from "./hinted-entries.ts";

/** So many revisions are remembered, for watches that start in the recent past. */
const REVISIONS_MAX = 1_000;

interface Slot {
  readonly revision: Revision;
  readonly keys: readonly HintedKey[];
}

/** The keys that recent revisions may have changed, from hints and this process's own commits. */
export class RecentKeys {
  /** A ring, by revision. */
  #slots: (Slot | undefined)[] = [];

  add(revision: Revision, keys: readonly HintedKey[]): void {
    this.#slots[revision % REVISIONS_MAX] = { revision, keys };
  }

  has(revision: Revision): boolean {
    return this.#keysOf(revision) !== undefined;
  }

  clear(): void {
    this.#slots = [];
  }

  forgetUpTo(compacted: Revision): void {
    this.#slots = this.#slots.map((slot) => (slot && slot.revision > compacted ? slot : undefined));
  }

  /** The last revision up to which `range` is known to be as it was at `after`. */
  unchangedUntil(range: KeyRange, after: Revision): Revision {
    let until = after;
    while (this.#keysOf(until + 1)?.every(({ key }) => !inRange(range, key))) until += 1;
    return until;
  }

  /** The events of `range` at a revision, if all are known. Puts are only `withEntries`. */
  eventsAt(range: KeyRange, modRevision: Revision, withEntries: boolean): WatchEvent[] | undefined {
    const keys = this.#keysOf(modRevision)?.filter(({ key }) => inRange(range, key));
    if (!keys?.every(({ isDeleted, entry }) => isDeleted || (entry && withEntries))) return;
    return keys.map(({ key, entry }) =>
      entry ? { type: "put", key, modRevision, entry } : { type: "delete", key, modRevision },
    );
  }

  /** Whether a known revision above `after`, up to `until`, has an unknown event in `range`. */
  needsRead(range: KeyRange, after: Revision, until: Revision, withEntries: boolean): boolean {
    for (let revision = after + 1; revision <= until; revision += 1) {
      if (this.has(revision) && !this.eventsAt(range, revision, withEntries)) return true;
    }
    return false;
  }

  #keysOf(revision: Revision): readonly HintedKey[] | undefined {
    const slot = this.#slots[revision % REVISIONS_MAX];
    return slot?.revision === revision ? slot.keys : undefined;
  }
}
