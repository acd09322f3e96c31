/** The Beat as others see it: what it leaves in the store for whoever watches over it. */
import { decodeJson } from "../base/json.ts";
import type { Entry, Store } from "../store/store.ts";
import { LEADER_KEY } from "../task/keys/keyspace.ts";
import { OWN_LEADERS } from "./leadership.ts";

/** Whether a Beat of this process leads. Containers may share a host name and a process id. */
export async function leadsHere(store: Store): Promise<boolean> {
  const { id } = beatFields(await store.get(LEADER_KEY));
  return typeof id === "string" && OWN_LEADERS.has(id);
}

/** The fields of a record that a Beat wrote; none if it is missing or damaged. */
export function beatFields(entry: Entry | undefined): Readonly<Record<string, unknown>> {
  try {
    return Object(entry && decodeJson(entry.value)) as Record<string, unknown>;
  } catch {
    return {};
  }
}
