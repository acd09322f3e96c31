/**
 * Switches the PostgreSQL role around etask's own statements in the transaction of a
 * `ctx.transaction`.
 *
 * etask writes a row for the step in the user's transaction. Under row-level security, that
 * transaction may have a tenant's role, which must not have access to etask's table. So before each
 * of its statements, etask switches to the session's initial role or, if that lacks the rights too,
 * to the role that logged in. Afterwards it switches back.
 */
import type { CallerTransaction } from "../../../store/postgres/transaction.ts";
import { endReadOnlySession, IS_READ_ONLY_SESSION } from "./sessions.ts";

/**
 * SQL for whether the current role may write etask's table. If the table does not exist yet,
 * whether it is the role to create it: it may create schemas, and the login role does not own the
 * database.
 */
const IS_ENTITLED = `coalesce(
  (select has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'insert')
      and has_table_privilege(c.oid, 'update')
    from pg_namespace n join pg_class c on c.relnamespace = n.oid
    where nspname = 'etask_transactions' and relname = 'steps'),
  (select has_database_privilege(oid, 'create') and pg_get_userbyid(datdba) <> session_user
    from pg_database where datname = current_database()))`;

/**
 * SQL that switches to an entitled role if needed. Its value is the previous role, or '' if it has
 * not switched. Setting `role` to null restores the initial role, and 'none' is the login role.
 * `left(…, 0)` discards the value that `set_config` returns.
 */
const SWITCH_ROLE = `case when current_user = session_user or ${IS_ENTITLED} then ''
  else concat(current_setting('role'), case when set_config('role', null, true) = 'none' then ''
    when ${IS_ENTITLED} then '' else left(set_config('role', 'none', true), 0) end) end`;
/** Switches the role and, in the same round trip, checks whether the session is read-only. */
const PREPARE = `select json_build_array(${SWITCH_ROLE}, ${IS_READ_ONLY_SESSION})::text as answer`;
const RESTORE_ROLE = "select set_config('role', $1::text, true) as answer";

/** Runs the statements of etask. */
export type OwnSql = Pick<CallerTransaction, "run" | "execute">;

/**
 * Wraps a transaction so that each statement runs under an entitled role. The role needs no
 * restoring after an error, because a failed statement aborts the transaction.
 */
export function withOwnRole(sql: CallerTransaction): OwnSql {
  async function around<Out>(statement: () => Promise<Out>): Promise<Out> {
    const [role, isReadOnly]: [string, boolean] = JSON.parse(await sql.run(PREPARE, []));
    if (isReadOnly) throw await endReadOnlySession(sql);
    const answer = await statement();
    if (role) await sql.run(RESTORE_ROLE, [role]);
    return answer;
  }
  return {
    run: (text, values) => around(() => sql.run(text, values)),
    execute: (text) => around(() => sql.execute(text)),
  };
}
