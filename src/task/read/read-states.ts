import { readBounded } from "../../store/bounded-reads.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import type { TaskEntries } from "./read-tasks.ts";

/** The drivers send this many reads of single keys in one or two messages. */
const AT_ONCE = 64;

/**
 * Reads the states of tasks whose keys `readTaskKeys` has found, and none of their specs. Each
 * state costs a read, and may be newer than the keys. It contains the task's result, so only what
 * `pick` returns is kept. `pick` gets no entry for a task without a state.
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
