/**
 * When a workflow is cancelled with `undo: false`, no undo and no `onFailed` hook may start in any
 * of its descendants. A *marker* key on the workflow records that. It is deleted when all
 * descendants and hooks have ended (`broker/moves/terminate.ts`).
 *
 * The marker is written together with `over/{id}`, the key that says that a workflow has ended
 * while its children may be active. It is valid only as long as that same key exists. Every release
 * deletes `over/{id}` when the workflow starts a new run, so a marker that is left behind cannot
 * stop a later undo. Whoever reads an invalid marker deletes it.
 */
import { del, type Guard, keyCreatedAt, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { noUndoKey, treeStopKey } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeCancel } from "../records/decode.ts";
import { type CancelRecord, encodeRecord } from "../records/records.ts";
import { treeStopWrite } from "./over.ts";

/** A valid marker. */
export interface NoUndoMarker {
  /** The marked task. */
  readonly id: string;
  /** How long the handlers below it have to stop. */
  readonly graceMs: number;
  /** Conditions for a commit that hold as long as the marker is valid. */
  readonly guards: readonly Guard[];
}

/** The writes that mark a workflow, which has ended at the time `at` or ends in the same commit. */
export function noUndoWrites(id: string, { at, graceMs }: CancelRecord): Write[] {
  return [put(noUndoKey(id), encodeRecord({ at, graceMs })), treeStopWrite(id, at, true)];
}

/** The marker of a task, if it has a valid one. */
export async function readNoUndoMarker(
  store: Store,
  id: string,
): Promise<NoUndoMarker | undefined> {
  const marker = await store.get(noUndoKey(id));
  if (!marker) return undefined;
  const revision = marker.modRevision;
  const over = await store.get(treeStopKey(id));
  if (!over || over.createRevision > revision) {
    // The marker is invalid. Delete it here, because a removal that read the task before the marker
    // was written would leave it behind forever.
    const guards = [keyUnchanged(marker.key, revision)];
    await store.commit([{ guards, writes: [del(marker.key)] }]);
    return undefined;
  }
  const sameOver = keyCreatedAt(over.key, over.createRevision);
  const { graceMs = 0 } = readOr(marker, decodeCancel) ?? {};
  return { id, graceMs, guards: [keyUnchanged(marker.key, revision), sameOver] };
}
