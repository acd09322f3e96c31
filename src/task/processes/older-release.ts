/** compat(live, 0.6): refuses an operation that a process of that release would spoil. */
import { isOlderVersion } from "../../base/version.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Store } from "../../store/store.ts";
import { LEADER_KEY, nameOfKey, WORKERS_RANGE } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { SchemaVersionError } from "../records/meta.ts";
import { decodeObject } from "../records/record-members.ts";

/**
 * compat(live, 0.6): its workers and its Beat do not know the mark of a cancel without undos.
 *
 * @throws SchemaVersionError (`SCHEMA_VERSION`) while such a worker is live, or such a Beat leads.
 */
export async function requireNoUndoSupport(store: Store): Promise<void> {
  const [{ entries }, leader] = await Promise.all([
    listAll(store, WORKERS_RANGE),
    store.get(LEADER_KEY),
  ]);
  for (const entry of leader ? [...entries, leader] : entries) {
    // compat(live, 0.6): its Beat stores no version.
    const { version = "0.6.0", host = "an unknown host" } = readOr(entry, decodeObject) ?? {};
    if (!isOlderVersion(String(version), "0.7.0")) continue;
    const who = entry === leader ? "The leading Beat" : `Worker ${nameOfKey(entry.key)}`;
    throw new SchemaVersionError(
      `${who} on ${host} runs etask ${version}, which would run the undos of child tasks. Upgrade ` +
        "or stop it before you cancel without undos. Nothing was changed.",
    );
  }
}
