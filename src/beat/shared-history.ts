/**
 * Whether the Beat may compact an etcd early. A compaction removes the history of all keys, also
 * of other programs, and cannot be undone.
 *
 * `beat/history` says `guest` if the namespace was created with the promise to spare other
 * programs' history. A guest's Beat compacts early only if `compaction` is set, or if it has just
 * read the rest of etcd and found nothing. It reads before each compaction, because another program
 * may arrive at any time. compat(data): a namespace without the marker compacts as it always has.
 *
 * The record also has a `note`: `chosen` while the leader has `compaction` set, so that `doctor`
 * does not question that choice, and `warned` once a guest has warned that `compaction` should be
 * set.
 */
import { publish } from "../base/events/events.ts";
import { decodeJson } from "../base/values/json.ts";
import { keyUnchanged, put } from "../store/part.ts";
import type { Revision, Store } from "../store/store.ts";
import { StoreFullError } from "../store/store-errors.ts";
import type { OtherKeys } from "../store/upkeep.ts";
import { HISTORY_KEY } from "../task/keys/diagnosis-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { encodeRecord } from "../task/records/records.ts";

type Note = "chosen" | "warned" | undefined;

/** What `beat/history` says. */
export interface HistoryPolicy {
  readonly guest: boolean;
  readonly note: Note;
  /** Of the record; 0 if there is none. */
  readonly modRevision: Revision;
}

/** A damaged record counts as a guest's, which removes nothing. */
export async function readHistoryPolicy(store: Store): Promise<HistoryPolicy> {
  const entry = await store.get(HISTORY_KEY);
  if (!entry) return { guest: false, note: undefined, modRevision: 0 };
  const { guest, note } = Object(readOr(entry, decodeJson)) as Record<string, unknown>;
  return {
    guest: guest !== false,
    note: note === "chosen" || note === "warned" ? note : undefined,
    modRevision: entry.modRevision,
  };
}

/** Why a Beat without `compaction` must keep the history; `undefined` if it may compact. */
export async function whyHistoryIsKept(
  store: Store,
): Promise<Exclude<OtherKeys, "none"> | undefined> {
  const sharing = store.upkeep?.sharing;
  if (!sharing || !(await readHistoryPolicy(store)).guest) return undefined;
  const others = await sharing.otherKeys();
  return others === "none" ? undefined : others;
}

/** Warns that the history is kept, once for the namespace. */
export async function noteKept(store: Store, otherKeys: Exclude<OtherKeys, "none">): Promise<void> {
  const policy = await readHistoryPolicy(store);
  if (policy.note !== "warned" && (await writeNote(store, policy, "warned"))) {
    publish("etask:beat:history-shared", { otherKeys });
  }
}

/** Records whether the leader has `compaction` set. */
export async function noteChoice(store: Store, isChosen: boolean): Promise<void> {
  if (!store.upkeep?.sharing) return;
  const policy = await readHistoryPolicy(store);
  if (isChosen === (policy.note === "chosen")) return;
  await writeNote(store, policy, isChosen ? "chosen" : undefined);
}

/** Resolves to whether it was written. A full store is no error: it must still be compacted. */
async function writeNote(store: Store, before: HistoryPolicy, note: Note): Promise<boolean> {
  const guards = [keyUnchanged(HISTORY_KEY, before.modRevision)];
  const writes = [put(HISTORY_KEY, encodeRecord({ guest: before.guest, note }))];
  try {
    const [result] = await store.commit([{ guards, writes, witness: HISTORY_KEY }]);
    return result?.applied === true;
  } catch (error) {
    if (error instanceof StoreFullError) return false;
    throw error;
  }
}
