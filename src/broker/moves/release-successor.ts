/**
 * A task with `unique.replace` waits until the handlers of the task that it replaces have stopped.
 * If one hangs, a cancel with `undo: false` ends the wait. It deletes the markers of these handlers
 * (`zombie-markers.ts`), and the permit of the limit `{name}.again`. Other permits stay taken.
 */
import { commitEach } from "../../coordination/commit-bulk.ts";
import { del, keyUnchanged, type Part } from "../../store/part.ts";
import { type KeyRange, pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { limitOnceMore, onceMoreName } from "../../task/define/limit-options.ts";
import { claimKey, ZOMBIE_MARKERS, zombiesPrefix } from "../../task/keys/claim-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { heldKey, PERMITS_RANGE, parsePermitKey, permitRange } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { decodePermit } from "../../task/records/decode-limit.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isEnded } from "../../task/records/state-record.ts";
import { awaitingClaim } from "./zombie-markers.ts";

/** Releases the successor of a task that has ended. */
export async function releaseSuccessor(store: Store, spec: SpecRecord): Promise<void> {
  for (const range of rangesOf(spec)) await releaseIn(store, spec.id, range);
}

/** Whether {@link releaseSuccessor} has something to do for a task that has ended. */
export async function holdsSuccessor(store: Store, spec: SpecRecord): Promise<boolean> {
  for (const range of rangesOf(spec)) {
    for await (const parts of releasesIn(store, spec.id, range)) if (parts.length > 0) return true;
  }
  return false;
}

function rangesOf(spec: SpecRecord): KeyRange[] {
  const limit = spec.replace && limitOnceMore(spec);
  const claim = awaitingClaim(spec);
  return [
    ...(limit ? [permitRange(limit)] : []),
    ...(claim ? [prefixRange(zombiesPrefix(claim))] : []),
  ];
}

/** The same for a task that is gone, whose key is unknown. Returns whether it had left anything. */
export function releaseSuccessorOfGone(store: Store, id: string): Promise<boolean> {
  return releaseIn(store, id, PERMITS_RANGE);
}

async function releaseIn(store: Store, id: string, range: KeyRange): Promise<boolean> {
  let hasFound = false;
  for await (const parts of releasesIn(store, id, range)) {
    await commitEach(store, parts);
    hasFound ||= parts.length > 0;
  }
  return hasFound;
}

async function* releasesIn(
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

function markerPart(marker: Entry, id: string): Part | undefined {
  const { id: zombie = "", root = zombie } = readOr(marker, decodePermit) ?? {};
  // The id of a top-level task may begin with that of another.
  const isAtOrBelow = `${zombie}/`.startsWith(`${id}/`) && id.length >= root.length;
  return isAtOrBelow ? { guards: [], writes: [del(marker.key)] } : undefined;
}

/** Frees a permit of `{name}.again` that the task has left behind, also one held for a node. */
async function permitPart(store: Store, entry: Entry, id: string): Promise<Part | undefined> {
  const { key: permit, modRevision } = entry;
  const { name: limit = "", key = "" } = parsePermitKey(permit) ?? {};
  const name = limit.slice(0, limit.lastIndexOf("."));
  if (limit !== onceMoreName(name) || readOr(entry, decodePermit)?.id !== id) return undefined;
  // Tasks with `unique.again` have this limit too, but another claim.
  if (!(await store.get(claimKey("unique", name, key)))) return undefined;
  const stateKey = taskKey(id, "state");
  const found = await store.get(stateKey);
  const state = found && readOr(found, decodeState);
  if (found && !(state && isEnded(state))) return undefined;
  return {
    guards: [keyUnchanged(permit, modRevision), keyUnchanged(stateKey, found?.modRevision ?? 0)],
    writes: [del(permit), del(heldKey({ id, permit }))],
  };
}
