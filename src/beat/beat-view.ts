import { fieldsIn } from "../base/values/json.ts";
import type { Store } from "../store/store.ts";
import { LEADER_KEY } from "../task/keys/keyspace.ts";
import { OWN_LEADERS } from "./leadership.ts";

/**
 * Whether the current leader is a Beat of this process. It compares the leadership's random id,
 * because containers may share both a host name and a process id.
 */
export async function leadsHere(store: Store): Promise<boolean> {
  const { id } = fieldsIn((await store.get(LEADER_KEY))?.value);
  return typeof id === "string" && OWN_LEADERS.has(id);
}
