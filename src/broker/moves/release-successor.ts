/**
 * Unblocks a task with `unique.replace` (the *successor*) that waits for a hanging handler.
 *
 * The successor starts only when the handlers of the task that it replaces have stopped. Two kinds
 * of keys make it wait:
 *
 * - a *zombie marker* for each handler that still runs after its attempt has ended
 *   (`zombie-markers.ts`);
 * - the old task's permit of the implicit limit `{name}.again` (`successorLimitOf`,
 *   `successorLimitName`), which lets one task per key run at a time.
 *
 * If a handler hangs, a cancel of the old task with `undo: false` calls this file, which deletes
 * both. The task's other permits stay taken.
 */
import { commitEach } from "../../coordination/commit-bulk.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyUnchanged, type Part } from "../../store/part.ts";
import { type KeyRange, pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { successorLimitName, successorLimitOf } from "../../task/define/limit-options.ts";
import { claimKey, ZOMBIE_MARKERS, zombiesPrefix } from "../../task/keys/claim-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { heldKey, PERMITS_RANGE, parsePermitKey, permitRange } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isEnded } from "../../task/records/state-record.ts";
import { awaitingClaim } from "./zombie-markers.ts";

/** Deletes the markers and the permit by which an ended task blocks its successor. */
export async function releaseSuccessor(store: Store, spec: SpecRecord): Promise<void> {
  for (const range of rangesOf(spec)) await releaseIn(store, spec.id, range);
}

/** Whether {@link releaseSuccessor} has something to do for a task that has ended. */
export async function blocksSuccessor(store: Store, spec: SpecRecord): Promise<boolean> {
  for (const range of rangesOf(spec)) {
    for await (const parts of deletionsIn(store, spec.id, range)) if (parts.length > 0) return true;
  }
  return false;
}

/** The key ranges that may hold the task's permit and its zombie markers. */
function rangesOf(spec: SpecRecord): KeyRange[] {
  const limit = spec.replace && successorLimitOf(spec);
  const claim = awaitingClaim(spec);
  return [
    ...(limit ? [permitRange(limit)] : []),
    ...(claim ? [prefixRange(zombiesPrefix(claim))] : []),
  ];
}

/**
 * Like {@link releaseSuccessor}, for a task that was removed. Its `unique` key is unknown, so this
 * scans all permits, among which the markers are stored. Returns whether it found anything.
 */
export function releaseSuccessorOfRemoved(store: Store, id: string): Promise<boolean> {
  return releaseIn(store, id, PERMITS_RANGE);
}

/** Reads again after a refusal: the task may have changed, and still block its successor. */
function releaseIn(store: Store, id: string, range: KeyRange): Promise<boolean> {
  let hasFound = false;
  const tryOnce = async () => {
    for await (const parts of deletionsIn(store, id, range)) {
      hasFound ||= parts.length > 0;
      if ((await commitEach(store, parts)).includes(false)) return AGAIN;
    }
    return hasFound;
  };
  const busy = `Task ${id} kept changing, so its successor still waits. Try again later.`;
  return untilHeld(tryOnce, () => new StoreBusyError(busy));
}

/** Yields, page by page, the parts that delete what task `id` has left in `range`. */
async function* deletionsIn(
  store: Store,
  id: string,
  range: KeyRange,
): AsyncGenerator<Part[], void> {
  for await (const { entries } of pagesOf(store, range)) {
    const parts: Part[] = [];
    for (const entry of entries) {
      const isMarker = entry.key.startsWith(ZOMBIE_MARKERS);
      const part = isMarker ? markerPart(entry, id) : await permitPart(store, entry, id);
      if (part) parts.push(part);
    }
    yield parts;
  }
}

/** Deletes a marker if its handler belongs to task `id` or to a step below it. */
function markerPart(marker: Entry, id: string): Part | undefined {
  const { id: zombieId = "", root: rootId = zombieId } = readOr(marker, decodePermit) ?? {};
  // A step's id begins with its parent's, but a top-level id may have a slash too: `a/b` need not
  // be a step of `a`. So `id` must also be no shorter than the zombie's topmost task.
  const isAtOrBelow = `${zombieId}/`.startsWith(`${id}/`) && id.length >= rootId.length;
  return isAtOrBelow ? { guards: [], writes: [del(marker.key)] } : undefined;
}

/**
 * Frees the permit in `entry` if it is of a limit `{name}.again`, and the ended or removed task
 * `id` has it. This includes a permit that is held for a call at a node (`heldKey`).
 */
async function permitPart(store: Store, permit: Entry, id: string): Promise<Part | undefined> {
  const { name: limitName = "", key: uniqueKey = "" } = parsePermitKey(permit.key) ?? {};
  const taskName = limitName.slice(0, limitName.lastIndexOf("."));
  const isImplicitLimit = limitName === successorLimitName(taskName);
  if (!isImplicitLimit || readOr(permit, decodePermit)?.id !== id) return undefined;
  // `unique.again` uses the same limit, but has its claim under `debounce/`. Its permit must stay.
  if (!(await store.get(claimKey("unique", taskName, uniqueKey)))) return undefined;
  const stateKey = taskKey(id, "state");
  const stateEntry = await store.get(stateKey);
  if (stateEntry) {
    const state = readOr(stateEntry, decodeState);
    if (!state || !isEnded(state)) return undefined;
  }
  return {
    guards: [
      keyUnchanged(permit.key, permit.modRevision),
      keyUnchanged(stateKey, stateEntry?.modRevision ?? 0),
    ],
    writes: [del(permit.key), del(heldKey({ id, permit: permit.key }))],
  };
}
