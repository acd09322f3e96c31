/**
 * The marker of a workflow that was cancelled without undos: no undo or hook starts below it. It is
 * deleted when all of them have ended (`broker/moves/terminate.ts`).
 *
 * A marker is valid only as long as the key `over/{id}` that was written with it exists. The start
 * of a new run deletes that key in every release, so a marker that is left behind stops no later
 * undo. Whoever reads such a marker deletes it.
 */
import { del, type Guard, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { noUndoKey, overKey } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeCancel } from "../records/decode.ts";
import { type CancelRecord, encodeRecord } from "../records/records.ts";
import { overWrite } from "./over.ts";

/** A valid marker. */
export interface NoUndoMarker {
  /** The marked task. */
  readonly id: string;
  /** How long the handlers below it have to stop. */
  readonly graceMs: number;
  /** Hold while it is valid. */
  readonly guards: readonly Guard[];
}

/** Marks a workflow that has ended `at` this time, or ends in the same commit. */
export function noUndoWrites(id: string, { at, graceMs }: CancelRecord): Write[] {
  return [put(noUndoKey(id), encodeRecord({ at, graceMs })), overWrite(id, at, true)];
}

/** The marker of a task, if it has a valid one. */
export async function readNoUndoMarker(
  store: Store,
  id: string,
): Promise<NoUndoMarker | undefined> {
  const marker = await store.get(noUndoKey(id));
  if (!marker) return undefined;
  const revision = marker.modRevision;
  const over = await store.get(overKey(id));
  if (!over || over.createRevision > revision) {
    // A removal that read the task before the marker was written would never delete the marker.
    const guards = [keyUnchanged(marker.key, revision)];
    await store.commit([{ guards, writes: [del(marker.key)] }]);
    return undefined;
  }
  const sameOver = { key: over.key, is: "created", createRevision: over.createRevision } as const;
  const { graceMs = 0 } = readOr(marker, decodeCancel) ?? {};
  return { id, graceMs, guards: [keyUnchanged(marker.key, revision), sameOver] };
}
