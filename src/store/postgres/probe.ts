/**
 * Asks the server which of our statements it is running. Behind a pooler a client does not know its
 * backend, so each statement carries its connection's tag, which `pg_stat_activity` shows.
 */
import { type Connection, OVERDUE_MS } from "./connection.ts";

/**
 * A backend that cannot send to us ends when we close its connection, and so does one that is
 * receiving. Without `track_activities` there is no text, so any blocked backend may be ours.
 */
const ACTIVE = `set local role none;
  select substring(query from '/[*] etask ([0-9a-f.]+) '), wait_event = 'ClientRead'
  from pg_stat_activity where usename = session_user and (
    state = 'active' and query ~ '/[*] etask [0-9a-f]' and wait_event is distinct from 'ClientWrite'
    or state = 'disabled' and wait_event_type in ('Lock', 'IPC'))`;

/** What the server does with a statement. It is also `absent` if it was sent to another server. */
export type Activity = "running" | "receiving" | "absent";

/** Returns the activity of each tag. It takes no lock, and so never waits. */
export async function probe(connection: Connection): Promise<(tag: string) => Activity> {
  const rows = await connection.runWithin({ text: ACTIVE }, OVERDUE_MS);
  const found = new Map<unknown, Activity>();
  for (const [tag, isReceiving] of rows) {
    found.set(tag, isReceiving === "t" ? "receiving" : "running");
  }
  return (tag) => found.get(tag) ?? found.get(null) ?? "absent";
}
