/**
 * The stored settings of limits as a `PermitCache` knows them, each with the revision of its last
 * change. That cache decides which permits (the slots of a limit) a worker may take for its tasks.
 *
 * The revision matters because any change, even removing the settings, may lower a limit. Permits
 * above the new number may still be held, so the cache issues no permit of that limit until it has
 * seen all permits up to that revision. It need not wait long: each change also writes a heartbeat
 * key among the permits (`limit-settings.ts`), so the watch of the permits reaches the revision at
 * once.
 */

import { type Guard, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { nameOfKey } from "../../task/keys/keyspace.ts";
import { limitKey } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeLimit } from "../../task/records/decode-limit.ts";
import type { LimitSettings } from "../../task/records/limit-record.ts";

/** The settings of one limit. */
export interface SettingsSeen {
  readonly record: LimitSettings | undefined;
  /** They have not changed after this revision; `Infinity` while that is unknown. */
  readonly revision: Revision;
  /** The condition for a commit that these settings are still the stored ones. */
  readonly guard: Guard;
}

/** Records the settings of limits, and when they changed. */
export class KnownSettings {
  readonly #settings = new Map<string, SettingsSeen>();
  #newest: Revision = 0;
  /**
   * For a limit that the last `reset` did not list: if it ever had settings, they were removed by
   * this revision.
   */
  #removedBy: Revision = 0;

  /** The revision of the latest known change of any limit. */
  get newest(): Revision {
    return this.#newest;
  }

  /** The settings of a limit, which may have none. */
  of(name: string): SettingsSeen {
    return this.#settings.get(name) ?? this.set(name, undefined, this.#removedBy);
  }

  /** Records the settings of a limit as changed at `revision`; `undefined` if it has none. */
  set(name: string, entry: Entry | undefined, revision: Revision): SettingsSeen {
    const record = entry && readOr(entry, decodeLimit);
    if (Number.isFinite(revision)) this.#newest = Math.max(this.#newest, revision);
    const seen = { record, revision, guard: keyUnchanged(limitKey(name), entry?.modRevision ?? 0) };
    this.#settings.set(name, seen);
    return seen;
  }

  /**
   * Records that a read at revision `readAt` or later found no settings. If some were known from
   * before that read, they were removed at an unknown revision, which is recorded as `Infinity`.
   */
  missing(name: string, readAt: Revision): void {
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
