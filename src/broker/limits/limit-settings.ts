/** Reads the settings of limits, and changes them by compare-and-swap. */
import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyUnchanged, put } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { commitOnce } from "../../task/changes/earlier-copy.ts";
import { type IfRevision, requireUnchanged } from "../../task/changes/if-revision.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { heartbeatKey } from "../../task/keys/keyspace.ts";
import { limitSettingsKey, PERMITS_RANGE } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { LimitKind, LimitSettings } from "../../task/records/limit-record.ts";
import { decodeLimit } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** The store has no limit of this name. */
export class LimitNotFoundError extends EtaskError {
  readonly code = "LIMIT_NOT_FOUND";
}

/** One name stands for two different limits. */
export class LimitConflictError extends EtaskError {
  readonly code = "LIMIT_CONFLICT";
}

/** The settings of a limit, and the revision that wrote them; 0 without a record. */
export interface StoredLimit {
  readonly settings: LimitSettings | undefined;
  readonly revision: Revision;
}

/** The result of changing the settings of a limit. */
export interface LimitChange {
  readonly limit: string;
  /** Revision of the change, or of the stored settings if nothing changed. */
  readonly revision: Revision;
  /** False if the settings were the same already. */
  readonly changed: boolean;
}

/** Reads the settings of a limit; a damaged record is reported and counts as none. */
export async function readLimit(store: Store, name: string): Promise<StoredLimit> {
  const entry = await store.get(limitSettingsKey(name));
  const settings = entry && readOr(entry, decodeLimit);
  return { settings, revision: entry?.modRevision ?? 0 };
}

/**
 * Changes the settings of a limit: `change` returns the new ones, or `undefined` to remove them. If
 * another process writes first, `change` is called again with the newer settings.
 *
 * `operator` has the options of a person's change, which is never made twice after a lost answer.
 * A declaration has none: it decides anew from whatever is stored.
 *
 * @throws what `change` throws, and ChangedSinceError (`CHANGED_SINCE`) for an old `ifRevision`.
 */
export function changeLimit(
  store: Store,
  name: string,
  change: (before: LimitSettings | undefined) => LimitSettings | undefined,
  operator?: IfRevision,
): Promise<LimitChange> {
  const key = limitSettingsKey(name);
  const attempt = async () => {
    const { settings, revision } = await readLimit(store, name);
    requireUnchanged(operator ?? {}, `Limit ${name}`, revision, "it has had its current settings");
    const changed = change(settings);
    const next = changed && withoutEmpty(changed);
    if (JSON.stringify(next) === JSON.stringify(settings)) {
      return { limit: name, revision, changed: false };
    }
    const write = next ? put(key, encodeRecord(next)) : del(key);
    // After a change, a worker issues no permit of the limit until its watch of the permits has
    // reached this revision. Writing a heartbeat key in that range gets the watch there at once.
    const writes = [write, put(heartbeatKey(PERMITS_RANGE.start), encodeRecord({}))];
    const guards = [keyUnchanged(key, revision)];
    if (operator) {
      const part = { guards, writes };
      const storedAt = await commitOnce(store, part, revision, `etask limits get ${name}`);
      return storedAt === undefined ? AGAIN : { limit: name, revision: storedAt, changed: true };
    }
    const [result] = await store.commit([{ guards, writes }]);
    return result?.applied ? { limit: name, revision: result.revision, changed: true } : AGAIN;
  };
  return untilHeld(attempt, () => new StoreBusyError(`Limit ${name} kept changing. Try again.`));
}

function withoutEmpty({ keys, paused, setBy, ...settings }: LimitSettings): LimitSettings {
  const has = (members: object | undefined) => members && Object.keys(members).length > 0;
  return {
    ...settings,
    ...(has(keys) && { keys }),
    ...(has(paused) && { paused }),
    ...(has(setBy) && { setBy }),
  };
}

/** @throws LimitConflictError (`LIMIT_CONFLICT`) when a limit is stored with another kind. */
export function requireKind(name: string, kind: LimitKind, stored: LimitSettings): void {
  if (stored.kind === kind) return;
  throw new LimitConflictError(
    `The limit ${name} is of type "${stored.kind}", not "${kind}". Change the type in the ` +
      "task definitions. Nothing was written.",
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the limit has no keys. */
export function requireKeyed(limit: string, key: string, { keyed }: LimitSettings): void {
  if (keyed) return;
  throw new InvalidOptionsError(
    `The limit ${limit} counts all tasks together, so it has no key ${keyText(key)}; omit key.`,
  );
}
