import { readBounded } from "../../store/bounded-reads.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import type { TaskEntries } from "./read-tasks.ts";

/** The drivers send this many reads of single keys in one or two messages. */
const AT_ONCE = 64;

/**
 * Reads the state records of tasks whose keys `readTaskKeys` has found, without their specs. Each
 * state costs one read, and may be newer than the keys. A state contains the task's result, which
 * may be large, so only what `pick` extracts from it is returned. For a task without a state
 * record, `pick` gets `undefined`.
 */
export function readTaskStates<Picked>(
  store: Store,
  groups: readonly TaskEntries[],
  pick: (state: Entry | undefined, id: string) => Picked,
): Promise<Picked[]> {
  const read = async ({ id, entries }: TaskEntries, store: Store) => {
    const found = entries.find(({ key }) => key === taskKey(id, "state"));
    // A store that ignores `keysOnly` has sent the value already.
    return pick(found?.value.byteLength === 0 ? await store.get(found.key) : found, id);
  };
  return readBounded(store, groups, read, AT_ONCE);
}
