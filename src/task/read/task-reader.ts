/**
 * Reads one task from the store. One range read returns all its keys under `task/{id}#`, and
 * {@link joinTask} decodes them. The state is absent while the task waits as it was enqueued.
 *
 * A damaged record does not throw: {@link readOr} publishes an event and treats it as absent. Code
 * that deletes things must tell a damaged task from a removed one, and so uses {@link readRecords}.
 */

import { RecordMalformedError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { listAll } from "../../coordination/follower.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { nameOfKey, parseTaskKey, TASK_KEYS_MAX, taskKey, taskRange } from "../keys/keyspace.ts";
import { decodeSpec, decodeState } from "../records/decode.ts";
import { decodeAttempt, decodeCancel, decodeProgress } from "../records/entry-records.ts";
import { isNewerRecord } from "../records/record-schema.ts";
import type {
  AttemptRecord,
  CancelRecord,
  ProgressRecord,
  SpecRecord,
} from "../records/records.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

/** The records of one task, as of one revision. */
export interface StoredTask {
  readonly id: string;
  readonly spec: SpecRecord;
  readonly state: StateRecord | undefined;
  /** 0 when there is no state yet. */
  readonly stateRevision: Revision;
  readonly progress: ProgressRecord | undefined;
  /** 0 if nothing has been reported yet. */
  readonly progressRevision: Revision;
  /** Set if a running task is to be cancelled. */
  readonly cancel: CancelRecord | undefined;
  /** The recorded earlier attempts, in order. */
  readonly attempts: readonly AttemptRecord[];
  readonly specRevision: Revision;
  /** The revision at which the task was enqueued. */
  readonly createRevision: Revision;
  /** The newest revision among the records. */
  readonly revision: Revision;
  /** The revision at which all records were read. */
  readonly readRevision: Revision;
}

/**
 * Whether the removal of a task has begun, so that users must no longer see it. A removal writes
 * the revision of the task's state to `progress.removing`.
 */
export function isBeingRemoved({ progress, stateRevision }: StoredTask): boolean {
  return progress?.removing === stateRevision;
}

/** Whether a task is in a final state. */
export function hasTaskEnded({ state }: Pick<StoredTask, "state">): boolean {
  return state !== undefined && isFinal(state.state);
}

/** Reads one task; `undefined` if it does not exist, or is damaged, which is reported. */
export async function readTask(store: Store, id: string): Promise<StoredTask | undefined> {
  const { entries, revision } = await store.range(taskRange(id), { limit: TASK_KEYS_MAX });
  return joinTask(entries, revision);
}

/**
 * Whatever records of a task exist, even if they do not make a whole task. The read may be
 * outdated, so a commit that relies on a record being absent must check that with a guard; see
 * `taskAsRead`.
 */
export interface TaskRecords {
  readonly id: string;
  readonly task: StoredTask | undefined;
  /** The state, even without a spec; `undefined` if it is missing or damaged. */
  readonly state: StateRecord | undefined;
  /** Why `task` is missing although its records exist. Such a task must not count as removed. */
  readonly unreadable?: "damaged-spec" | "damaged-state" | "newer" | undefined;
  /** 0 if there is no spec. */
  readonly specRevision: Revision;
  /** 0 if there is no state. */
  readonly stateRevision: Revision;
  readonly readRevision: Revision;
}

/** Reads one task like {@link readTask}, and also returns the records of an incomplete one. */
export async function readRecords(store: Store, id: string): Promise<TaskRecords> {
  const { entries, revision } = await store.range(taskRange(id), { limit: TASK_KEYS_MAX });
  return joinRecords(id, entries, revision);
}

/** Joins the entries of one task like {@link joinTask}, even if they are not a whole task. */
export function joinRecords(
  id: string,
  entries: readonly Entry[],
  revision: Revision,
): TaskRecords {
  const spec = entries.find(({ key }) => key === taskKey(id, "spec"));
  const state = entries.find(({ key }) => key === taskKey(id, "state"));
  const task = joinTask(entries, revision);
  const decoded = task ? task.state : state && readOr(state, decodeState);
  return {
    id,
    task,
    state: decoded,
    unreadable: task ? undefined : whyUnreadable(spec, decoded ? undefined : state),
    specRevision: spec?.modRevision ?? 0,
    stateRevision: state?.modRevision ?? 0,
    readRevision: revision,
  };
}

function whyUnreadable(
  spec: Entry | undefined,
  unreadableState: Entry | undefined,
): TaskRecords["unreadable"] {
  if ([spec, unreadableState].some((entry) => entry && isNewerRecord(entry.value))) return "newer";
  return unreadableState ? "damaged-state" : spec && "damaged-spec";
}

/**
 * Whether a task is unreadable but may still be active, so that its index entries, its `unique` and
 * similar keys, and its permits of limits must not be deleted. If only its spec is damaged, that
 * holds until its state says that it has ended.
 */
export function mustKeepEntries({ unreadable, state }: TaskRecords): boolean {
  if (unreadable === "damaged-spec") return !hasTaskEnded({ state });
  return unreadable !== undefined;
}

/**
 * Decodes the entries of one task, which may come in any order. Returns `undefined` if the spec is
 * missing or damaged, or if the state is damaged.
 */
export function joinTask(
  entries: readonly Entry[],
  readRevision: Revision,
): StoredTask | undefined {
  let spec: SpecRecord | undefined;
  let state: StateRecord | undefined;
  let progress: ProgressRecord | undefined;
  let cancel: CancelRecord | undefined;
  const attempts: AttemptRecord[] = [];
  let specRevision = 0;
  let createRevision = 0;
  let stateRevision = 0;
  let progressRevision = 0;
  let revision = 0;
  for (const entry of entries) {
    const part = parseTaskKey(entry.key)?.part;
    revision = Math.max(revision, entry.modRevision);
    if (part === "spec") {
      spec = readOr(entry, decodeSpec);
      specRevision = entry.modRevision;
      createRevision = entry.createRevision;
    } else if (part === "cancel") {
      cancel = readOr(entry, decodeCancel);
    } else if (part === "attempt") {
      const attempt = readOr(entry, decodeAttempt);
      if (attempt) attempts.push(attempt);
    } else if (part === "progress") {
      progress = readOr(entry, decodeProgress);
      progressRevision = entry.modRevision;
    } else if (part === "state") {
      state = readOr(entry, decodeState);
      if (state === undefined) return undefined;
      stateRevision = entry.modRevision;
    }
  }
  attempts.sort((a, b) => a.attempt - b.attempt);
  const parts = { specRevision, stateRevision, progressRevision };
  const revisions = { ...parts, createRevision, revision, readRevision };
  return spec && { id: spec.id, spec, state, progress, cancel, attempts, ...revisions };
}

/** Decodes an entry; a malformed one is reported and read as `undefined`. */
export function readOr<T>(
  entry: Pick<Entry, "key" | "value">,
  decode: (bytes: Uint8Array) => T,
): T | undefined {
  try {
    return decode(entry.value);
  } catch (error) {
    if (!(error instanceof RecordMalformedError)) throw error;
    publish("etask:record:malformed", { key: entry.key, reason: error.message });
    return undefined;
  }
}

/** The readable records of a small range whose keys end in a name, by that name. */
export async function readNamed<T>(
  store: Store,
  range: KeyRange,
  decode: (bytes: Uint8Array) => T,
): Promise<Map<string, T>> {
  const records = new Map<string, T>();
  for (const entry of (await listAll(store, range)).entries) {
    const record = readOr(entry, decode);
    if (record) records.set(nameOfKey(entry.key), record);
  }
  return records;
}
