/**
 * Stores findings for failures that need a person, such as a failed undo. Each has its own record
 * under `finding/`, which outlives the task's retention, so the finding stays until someone acts.
 *
 * The commit that fails the task writes the record ({@link findingWrites}). The commit that retries
 * or resolves the task deletes it, and so does {@link dismissFindings}. The record has no payload
 * and no error message, so it never needs to be encrypted.
 */

import { commitEach } from "../../coordination/commit-bulk.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { del, keyUnchanged, put, type Write } from "../../store/part.ts";
import { pagesOf } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { isOutcomeUnknown } from "../failure.ts";
import { findingKey, findingRange } from "../keys/diagnosis-keys.ts";
import { readOutline } from "../read/outline.ts";
import { hasTaskEnded, readOr, type StoredTask } from "../read/task-reader.ts";
import { isUndoing } from "../records/current.ts";
import { type IndexedTask, isFullSpec } from "../records/index-entries.ts";
import { positionOf } from "../records/position.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-schema.ts";
import { encodeRecord } from "../records/records.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

const FINDING = {
  code: "text",
  id: "id",
  name: "text",
  queue: "text",
  at: "number",
  /** For a step: its topmost workflow. */
  root: "id?",
  tags: "texts?",
} as const;

/** The record at `finding/{id}#{millis}`. `at` and `{millis}` are the time of the failure. */
export interface FindingRecord extends RecordOf<typeof FINDING> {
  readonly code:
    | "undo-failed"
    | "outcome-unknown"
    | "hook-failed"
    | "hook-missing"
    | "replaced-too-late";
}

/** A record with its task, unless that has been removed. */
export interface StoredFinding extends FindingRecord {
  readonly task: StoredTask | undefined;
}

const decodeFinding: Decoder<FindingRecord> = decoder(COMMON, FINDING);

/** The finding that a task in this state causes; `undefined` for an ordinary failure, or none. */
function codeOf(task: IndexedTask, state: StateRecord): FindingRecord["code"] | undefined {
  if (state.state !== "failed") return undefined;
  if (isUndoing(state)) return "undo-failed";
  if (isFullSpec(task) && task.hookOf) return "hook-failed";
  if (task.replace && state.error?.code === "REPLACED_TOO_LATE") return "replaced-too-late";
  // An unknown outcome counts only for a top-level task. That of a step is left to its workflow.
  return !task.parent && isOutcomeUnknown(state.error) ? "outcome-unknown" : undefined;
}

/**
 * Whether a task in this state may have a record. That is also assumed if its error is encrypted,
 * because the causes of such an error cannot be examined.
 */
export function mayHaveFinding(task: IndexedTask, state: StateRecord): boolean {
  return state.state === "failed" && Boolean(state.error?.encoded ?? codeOf(task, state));
}

/** The writes that add or delete findings when a task changes its state; usually none. */
export function findingWrites(task: IndexedTask, from: StateRecord, to: StateRecord): Write[] {
  if (from.state === to.state) return [];
  const writes = failureWrites(task, from, to);
  return isFinal(to.state) ? [...writes, ...missingHookDeletes(task)] : writes;
}

/** Deletes the record when a task leaves the failed state, and writes it when it enters it. */
function failureWrites(task: IndexedTask, from: StateRecord, to: StateRecord): Write[] {
  const { id, name, parent } = task;
  if (mayHaveFinding(task, from)) return [del(findingKey(id, from.at))];
  const code = codeOf(task, to);
  if (!code) return [];
  const { queue } = positionOf(task, to);
  const tags = isFullSpec(task) ? task.tags : undefined;
  const record = { code, id, name, queue, at: to.at, root: parent?.root ?? parent?.id, tags };
  return [put(findingKey(id, to.at), encodeRecord(record))];
}

/** The key of the finding `hook-missing`. It has no time, so that the hook's end can delete it. */
export function missingHookKey(hook: string): string {
  return findingKey(hook, 0);
}

/**
 * Writes the finding `hook-missing` for a hook that no worker of its queue knows. It also records
 * that new runs of the failed task no longer wait for the hook (`broker/retry/missing-hooks.ts`).
 */
export function missingHookWrite({ spec, state }: StoredTask, at: number): Write {
  const { id, name, tags } = spec;
  const { queue } = positionOf(spec, state);
  return put(missingHookKey(id), encodeRecord({ code: "hook-missing", id, name, queue, at, tags }));
}

/** Deletes the finding `hook-missing` when its hook ends. */
export function missingHookDeletes(task: IndexedTask): Write[] {
  return isFullSpec(task) && task.hookOf ? [del(missingHookKey(task.id))] : [];
}

/** Decodes these entries, and returns the findings that pass `wanted` and still apply. */
export async function findingsIn(
  store: Store,
  entries: readonly Entry[],
  wanted: (record: FindingRecord) => unknown = () => true,
): Promise<StoredFinding[]> {
  const read = async (entry: Entry, store: Store): Promise<StoredFinding[]> => {
    const record = readOr(entry, decodeFinding);
    if (!record || !wanted(record)) return [];
    const task = await readOutline(store, record.id);
    // The task was removed, or its id now belongs to a newer task. The finding remains.
    if (!task || task.createRevision > entry.modRevision) return [{ ...record, task: undefined }];
    if (record.code === "hook-missing") return hasTaskEnded(task) ? [] : [{ ...record, task }];
    // compat(data): a retry by an older version leaves the record behind.
    const isStillFailed = task.state?.state === "failed" && task.state.at === record.at;
    return isStillFailed ? [{ ...record, task }] : [];
  };
  return (await readBounded(store, entries, read)).flat();
}

/**
 * Deletes the findings of a task, or with `"steps"` those of its steps. Returns their number. For a
 * removed task, `goneAt` is a revision at which its id was free: later findings are another task's.
 */
export async function dismissFindings(
  store: Store,
  id: string,
  goneAt: Revision = Number.POSITIVE_INFINITY,
  scope?: "steps",
): Promise<number> {
  let count = 0;
  for await (const { entries } of pagesOf(store, findingRange(scope ? `${id}/` : `${id}#`))) {
    const parts = entries
      .filter(({ modRevision }) => modRevision <= goneAt)
      .filter((entry) => !scope || readOr(entry, decodeFinding)?.root === id)
      .map(({ key, modRevision }) => ({
        guards: [keyUnchanged(key, modRevision)],
        writes: [del(key)],
      }));
    if (parts.length > 0) await commitEach(store, parts);
    count += parts.length;
  }
  return count;
}
