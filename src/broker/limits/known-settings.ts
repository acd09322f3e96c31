/**
 * The settings of limits in a permit cache, each with the revision of its last change.
 *
 * Any change, even removing the settings, may lower a limit. So the cache issues no permit of a
 * limit until it knows all permits up to that revision. Each change also writes the heartbeat key
 * of the permits (`limit-settings.ts`), so a watch of the permits reaches that revision without
 * waiting for other writes.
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
  /** Holds while the settings are unchanged. */
  readonly guard: Guard;
}

/** Records the settings of limits, and when they changed. */
export class KnownSettings {
  readonly #settings = new Map<string, SettingsSeen>();
  #newest: Revision = 0;
  /** Settings that the last list did not have were removed by this revision, if they existed. */
  #removedBy: Revision = 0;

  /** Revision of the last change. */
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

  /** Records that a read found no settings; see `PermitCache.missing`. */
  missing(name: string, readAt: Revision): void {
    const { guard, revision } = this.of(name);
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
