/**
 * What the Beat does when it may not compact.
 *
 * From 3.4.42, 3.5.28 and 3.6.9 on, etcd lets only users with the role `root` compact. That is
 * harmless if etcd compacts by itself; if nobody does, it fills up until it accepts no more writes.
 * A client cannot ask etcd which is the case, but it can see whether a piece of history still
 * exists.
 *
 * So `beat/compaction` names a revision that the Beat would have compacted. As long as its history
 * exists, nobody else has compacted either, and after {@link WARN_AFTER_MS}, or soon in a store
 * that is half full, a warning is published. If it is gone, others take care of it, and the record
 * names the next revision with a longer deadline: they may compact once a day, or somebody did it
 * once by hand. This record is the only state: a new leader continues where the last one stopped,
 * and each message appears once, not once per process. A leader that may compact removes it.
 */

import { RecordMalformedError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { decodeJson } from "../base/values/json.ts";
import { del, keyAbsent, keyUnchanged, put } from "../store/part.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { COMPACTION_KEY } from "../task/keys/diagnosis-keys.ts";
import { historyExists } from "../task/read/current-revision.ts";
import { readOr } from "../task/read/task-reader.ts";
import { encodeRecord } from "../task/records/records.ts";

/** Long enough for an etcd that keeps 5 minutes, whose history gets up to 10 minutes old. */
const WARN_AFTER_MS = 15 * 60_000;
/** The longest interval at which others can be expected to compact. */
const OTHERS_WAIT_MS = 86_400_000;

/** A piece of history, named by its revision. */
export interface Milestone {
  readonly revision: Revision;
  /** Its creation time, by the leader's clock. */
  readonly at: number;
}

/** `beat/compaction`: what the Beat could not compact. */
export interface CompactionRecord extends Milestone {
  /**
   * `others`: somebody else was seen to compact. `nobody`: no compaction was seen so far. `told`:
   * none was seen in time, and the warning has been published.
   */
  readonly by: "nobody" | "told" | "others";
}

/** The circumstances of a decision. */
export interface Situation {
  readonly now: number;
  /** Whether the store is half full. */
  readonly isHalfFull: boolean;
}

/**
 * Called each time the Beat was not allowed to compact to `old`. If the recorded revision is gone,
 * others compact, and `old` is recorded in its place. Otherwise the first denial is recorded and
 * announced, and a later one publishes the warning once the record is overdue.
 */
export async function recordDenial(
  store: Store,
  old: Milestone,
  situation: Situation,
): Promise<void> {
  const entry = await store.get(COMPACTION_KEY);
  const record = entry && readOr(entry, decodeCompaction);
  if (!(await historyExists(store, (record ?? old).revision))) {
    await write(store, entry, { ...old, by: "others" });
  } else if (!record) {
    const noted = await write(store, entry, { ...old, by: "nobody" });
    if (noted) publish("etask:beat:compaction-denied", { since: old.at, overdue: false });
  } else if (record.by !== "told" && isOverdue(record, situation)) {
    const noted = await write(store, entry, { ...record, by: "told" });
    if (noted) publish("etask:beat:compaction-denied", { since: record.at, overdue: true });
  }
}

/** Whether somebody should have compacted a piece of history that still exists. */
export function isOverdue({ by, at }: CompactionRecord, { now, isHalfFull }: Situation): boolean {
  const age = now - at;
  if (by === "others") return age >= (isHalfFull ? WARN_AFTER_MS : OTHERS_WAIT_MS);
  return isHalfFull || age >= WARN_AFTER_MS;
}

/** Removes the record, because the Beat may compact. */
export async function deleteDenial(store: Store): Promise<void> {
  if (await store.get(COMPACTION_KEY)) {
    await store.commit([{ guards: [], writes: [del(COMPACTION_KEY)] }]);
  }
}

/** The record, and whether its piece of history still exists. */
export async function readDenied(
  store: Store,
): Promise<(CompactionRecord & { readonly kept: boolean }) | undefined> {
  const entry = await store.get(COMPACTION_KEY);
  const record = entry && readOr(entry, decodeCompaction);
  return record && { ...record, kept: await historyExists(store, record.revision) };
}

/** Resolves to false if somebody else has written in between. */
async function write(
  store: Store,
  before: Entry | undefined,
  record: CompactionRecord,
): Promise<boolean> {
  const key = COMPACTION_KEY;
  const guards = [before ? keyUnchanged(key, before.modRevision) : keyAbsent(key)];
  const writes = [put(key, encodeRecord(record))];
  const [result] = await store.commit([{ guards, writes, witness: key }]);
  return result?.applied === true;
}

function decodeCompaction(bytes: Uint8Array): CompactionRecord {
  const { revision, at, by } = Object(decodeJson(bytes)) as Record<string, unknown>;
  const known = by === "nobody" || by === "told" || by === "others";
  if (known && typeof at === "number" && Number.isSafeInteger(revision) && Number(revision) > 0) {
    return { revision: Number(revision), at, by };
  }
  throw new RecordMalformedError("The compaction record is malformed.");
}
