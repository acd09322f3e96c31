/**
 * The mark of a workflow that was cancelled without undos: no undo or hook starts below it. It is
 * deleted when all of them have ended (`broker/moves/terminate.ts`).
 *
 * A mark counts only as long as the key `over/{id}` with which it was written. The start of a new
 * run deletes that key in every release, so a mark that is left behind stops no later undo.
 * Whoever reads such a mark deletes it.
 */
import { del, type Guard, keyUnchanged, put, type Write } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import { StoreSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import { noUndoKey, overKey } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeCancel } from "../records/decode.ts";
import { type CancelRecord, encodeRecord } from "../records/records.ts";
import { overWrite } from "./over.ts";

/** A mark that counts. */
export interface NoUndoMark {
  /** The marked task. */
  readonly id: string;
  readonly revision: Revision;
  /** How long the handlers below it have to stop. */
  readonly graceMs: number;
  /** Hold while it counts. */
  readonly guards: readonly Guard[];
}

/** Marks a workflow that has ended `at` this time, or ends in the same commit. */
export function noUndoWrites(id: string, { at, graceMs }: CancelRecord): Write[] {
  return [put(noUndoKey(id), encodeRecord({ at, graceMs })), overWrite(id, at, true)];
}

/** The mark of a task as of `since` or later, or else a revision at which none counted. */
export async function readNoUndoMark(
  store: Store,
  id: string,
  since: Revision,
): Promise<NoUndoMark | Revision> {
  const marks = await new StoreSince(store, since).range(keyRange(noUndoKey(id)), { limit: 1 });
  const [mark] = marks.entries;
  if (!mark) return marks.revision;
  const revision = mark.modRevision;
  const overs = await new StoreSince(store, marks.revision).range(keyRange(overKey(id)), {
    limit: 1,
  });
  const [over] = overs.entries;
  if (!over || over.createRevision > revision) {
    // A removal that had read the task before its mark would leave that for good.
    await store.commit([{ guards: [keyUnchanged(mark.key, revision)], writes: [del(mark.key)] }]);
    return overs.revision;
  }
  const sameOver = { key: over.key, is: "created", createRevision: over.createRevision } as const;
  const { graceMs = 0 } = readOr(mark, decodeCancel) ?? {};
  return { id, revision, graceMs, guards: [keyUnchanged(mark.key, revision), sameOver] };
}
