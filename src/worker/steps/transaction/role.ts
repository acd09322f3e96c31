/**
 * Switches the PostgreSQL role around etask's own statements in a user's transaction. Under
 * row-level security that transaction has a tenant's role, which must not reach the rows of steps.
 * So these statements run as the session's initial role, or else as the one that has logged in.
 */
import type { CallerTransaction } from "../../../store/postgres/transaction.ts";
import { endReadOnlySession, IS_READ_ONLY_SESSION } from "./sessions.ts";

/** Whether the current role may use the rows, or else is the one to create and own them. */
const IS_ENTITLED = `coalesce(
  (select has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'insert')
      and has_table_privilege(c.oid, 'update')
    from pg_namespace n join pg_class c on c.relnamespace = n.oid
    where nspname = 'etask_transactions' and relname = 'steps'),
  (select has_database_privilege(oid, 'create') and pg_get_userbyid(datdba) <> session_user
    from pg_database where datname = current_database()))`;

/** Switches to a role that may use the rows. Returns the previous role, if it has switched. */
const LEAVE = `case when current_user = session_user or ${IS_ENTITLED} then ''
  else concat(current_setting('role'), case when set_config('role', null, true) = 'none' then ''
    when ${IS_ENTITLED} then '' else left(set_config('role', 'none', true), 0) end) end`;
/** The check of the session shares this round trip. */
const PREPARE = `select json_build_array(${LEAVE}, ${IS_READ_ONLY_SESSION})::text as answer`;
const RETURN = "select set_config('role', $1::text, true) as answer";

/** Runs the statements of etask. */
export type OwnSql = Pick<CallerTransaction, "run" | "execute">;

/** A statement that fails aborts the transaction, which also restores the role. */
export function withOwnRole(sql: CallerTransaction): OwnSql {
  async function around<Out>(statement: () => Promise<Out>): Promise<Out> {
    const [role, isReadOnly]: [string, boolean] = JSON.parse(await sql.run(PREPARE, []));
    if (isReadOnly) throw await endReadOnlySession(sql);
    const answer = await statement();
    if (role) await sql.run(RETURN, [role]);
    return answer;
  }
  return {
    run: (text, values) => around(() => sql.run(text, values)),
    execute: (text) => around(() => sql.execute(text)),
  };
}
