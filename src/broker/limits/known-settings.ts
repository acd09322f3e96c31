/**
 * The stored settings of limits as a `PermitCache` knows them, each with the revision of its last
 * change.
 *
 * Any change, even removing the settings, may lower a limit. Permits above the new number may still
 * be held, so the cache issues none of that limit until it has seen all permits up to that
 * revision. That is soon, because each change also writes a heartbeat among the permits
 * (`limit-settings.ts`).
 */

import { type Guard, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { nameOfKey } from "../../task/keys/keyspace.ts";
import { limitSettingsKey } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { LimitSettings } from "../../task/records/limit-record.ts";
import { decodeLimit } from "../../task/records/limit-record.ts";

interface CachedSettings {
  readonly record: LimitSettings | undefined;
  /** They have not changed after this revision; `Infinity` while that is unknown. */
  readonly revision: Revision;
  /** The condition for a commit that these settings are still the stored ones. */
  readonly guard: Guard;
}

/** Records the settings of limits, and when they changed. */
export class KnownSettings {
  readonly #settings = new Map<string, CachedSettings>();
  #newest: Revision = 0;
  /** If a limit that the last `reset` did not list ever had settings, they were gone by then. */
  #removedBy: Revision = 0;

  /** The revision of the latest known change of any limit. */
  get newest(): Revision {
    return this.#newest;
  }

  /** The settings of a limit, which may have none. */
  of(name: string): CachedSettings {
    return this.#settings.get(name) ?? this.set(name, undefined, this.#removedBy);
  }

  /** Records the settings of a limit as changed at `revision`; `undefined` if it has none. */
  set(name: string, entry: Entry | undefined, revision: Revision): CachedSettings {
    const record = entry && readOr(entry, decodeLimit);
    if (Number.isFinite(revision)) this.#newest = Math.max(this.#newest, revision);
    const guard = keyUnchanged(limitSettingsKey(name), entry?.modRevision ?? 0);
    const settings = { record, revision, guard };
    this.#settings.set(name, settings);
    return settings;
  }

  /**
   * Records that a read at revision `readAt` or later found no settings. If some were known from
   * before that read, they were removed at an unknown revision, which is recorded as `Infinity`.
   */
  noteAbsent(name: string, readAt: Revision): void {
    const { guard, revision } = this.of(name);
    // The guard is of the kind "unchanged" only if the settings had an entry.
    const wereThere = guard.is === "unchanged" && revision <= readAt;
    if (wereThere) this.set(name, undefined, Number.POSITIVE_INFINITY);
  }

  /** Replaces all settings. Limits without an entry count as removed at `removedBy`. */
  reset(entries: readonly Entry[], removedBy: Revision): void {
    this.#settings.clear();
    this.#removedBy = removedBy;
    this.#newest = Math.max(this.#newest, removedBy);
    for (const entry of entries) this.set(nameOfKey(entry.key), entry, entry.modRevision);
  }
}
