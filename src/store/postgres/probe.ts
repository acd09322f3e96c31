/**
 * Asks the server which of our statements it is still running. `statements.ts` does this on a spare
 * connection when a statement gets no answer, to tell a slow statement from a lost one.
 *
 * Behind a pooler, a client does not know its backend (its server process). So each statement has a
 * comment with a *tag*, a random id of its connection, which `pg_stat_activity` shows in the query.
 */
import { type Connection, OVERDUE_MS } from "./connection.ts";

/**
 * Selects the tag of each active statement, and whether its backend is still receiving it.
 *
 * A backend that is blocked sending to us (`ClientWrite`) is left out, because it ends when we
 * close its connection. So does one that is receiving. If `track_activities` is off, there is no
 * query text, so any blocked backend may be ours; its tag is null.
 */
const ACTIVE = `set local role none;
  select substring(query from '/[*] etask ([0-9a-f.]+) '), wait_event = 'ClientRead'
  from pg_stat_activity where usename = session_user and (
    state = 'active' and query ~ '/[*] etask [0-9a-f]' and wait_event is distinct from 'ClientWrite'
    or state = 'disabled' and wait_event_type in ('Lock', 'IPC'))`;

/** What the server does with a statement. It is also `absent` if it was sent to another server. */
export type Activity = "running" | "receiving" | "absent";

/** Returns a function that gives the activity for a tag. The query takes no lock. */
export async function probe(connection: Connection): Promise<(tag: string) => Activity> {
  const rows = await connection.runWithin({ text: ACTIVE }, OVERDUE_MS);
  const found = new Map<unknown, Activity>();
  for (const [tag, isReceiving] of rows) {
    found.set(tag, isReceiving === "t" ? "receiving" : "running");
  }
  // A backend with an unknown (null) tag may be running any of our statements.
  return (tag) => found.get(tag) ?? found.get(null) ?? "absent";
}
