/**
 * Decides whether the Beat may compact an etcd early, which discards its old revisions. A
 * compaction removes the history of all keys, also of other programs, and cannot be undone.
 *
 * The decision rests on the record `beat/history`. Its flag `guest` is set if etask's namespace was
 * created with the promise to spare other programs' history. The Beat then compacts early only if
 * the user has set the option `compaction`, or if it has just searched the rest of etcd and found
 * no keys. It searches before each compaction, because another program may arrive at any time.
 * compat(data): a namespace without the record compacts as it always has.
 *
 * The record also has a `note`. That is `chosen` while the leading Beat has `compaction` set, so
 * that `etask doctor` does not question the choice. It is `warned` once a Beat has warned that
 * `compaction` should be set, so that the warning is not repeated.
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

/** The contents of the record `beat/history`. */
export interface HistoryPolicy {
  readonly guest: boolean;
  readonly note: Note;
  /** The revision that last wrote the record; 0 if there is none. */
  readonly modRevision: Revision;
}

/** Reads the record. A damaged one counts as `guest`, which is the cautious choice. */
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

/**
 * Why a Beat without the option `compaction` must keep the history: etcd has keys of other programs
 * (`some`), or this user may not look (`hidden`). `undefined` if the Beat may compact.
 */
export async function whyHistoryIsKept(
  store: Store,
): Promise<Exclude<OtherKeys, "none"> | undefined> {
  // Only a store that other programs can share has `sharing`.
  const sharing = store.upkeep?.sharing;
  if (!sharing || !(await readHistoryPolicy(store)).guest) return undefined;
  const others = await sharing.otherKeys();
  return others === "none" ? undefined : others;
}

/** Warns that the history is kept, once for the namespace. */
export async function warnOfKeptHistory(
  store: Store,
  otherKeys: Exclude<OtherKeys, "none">,
): Promise<void> {
  const policy = await readHistoryPolicy(store);
  if (policy.note !== "warned" && (await writeNote(store, policy, "warned"))) {
    publish("etask:beat:history-shared", { otherKeys });
  }
}

/** Records whether the leader has `compaction` set. */
export async function storeCompactionChoice(store: Store, isChosen: boolean): Promise<void> {
  if (!store.upkeep?.sharing) return;
  const policy = await readHistoryPolicy(store);
  if (isChosen === (policy.note === "chosen")) return;
  await writeNote(store, policy, isChosen ? "chosen" : undefined);
}

/**
 * Stores the note unless the record has changed, and resolves to whether it did. A full store is
 * not an error here, because the caller must still go on to compact it.
 */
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
