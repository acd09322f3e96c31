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
 * SQL for whether the current role may write etask's table. If the table does not exist yet, it is
 * whether the current role should create it: it may create schemas, and the login role does not own
 * the database. If the login role does, that one creates the table, and so can always use it.
 */
const HAS_ACCESS = `coalesce(
  (select has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'insert')
      and has_table_privilege(c.oid, 'update')
    from pg_namespace n join pg_class c on c.relnamespace = n.oid
    where nspname = 'etask_transactions' and relname = 'steps'),
  (select has_database_privilege(oid, 'create') and pg_get_userbyid(datdba) <> session_user
    from pg_database where datname = current_database()))`;

/**
 * SQL that switches roles if needed. It is one expression, to save round trips, and relies on
 * `case` trying its conditions in order. As a program:
 *
 *     if (the current role is the login role || HAS_ACCESS) return "";
 *     previous = the current role;
 *     switch to the session's initial role;          // set_config('role', null)
 *     if (that is not the login role && !HAS_ACCESS)
 *       switch to the login role;                    // set_config('role', 'none')
 *     return previous;
 */
const SWITCH_ROLE = `case when current_user = session_user or ${HAS_ACCESS} then ''
  else concat(current_setting('role'), case when set_config('role', null, true) = 'none' then ''
    when ${HAS_ACCESS} then '' else left(set_config('role', 'none', true), 0) end) end`;
/** Switches the role and, in the same round trip, checks whether the session is read-only. */
const PREPARE = `select json_build_array(${SWITCH_ROLE}, ${IS_READ_ONLY_SESSION})::text as answer`;
const RESTORE_ROLE = "select set_config('role', $1::text, true) as answer";

/** Runs the statements of etask. */
export type OwnSql = Pick<CallerTransaction, "run" | "execute">;

/**
 * Wraps a transaction so that each statement runs under a role with access. The role needs no
 * restoring after an error, because a failed statement aborts the transaction.
 */
export function withOwnRole(sql: CallerTransaction): OwnSql {
  async function runWithAccess<Out>(statement: () => Promise<Out>): Promise<Out> {
    const [previousRole, isReadOnly]: [string, boolean] = JSON.parse(await sql.run(PREPARE, []));
    // The server may be a former primary. End the session, so that the pool connects anew.
    if (isReadOnly) throw await endReadOnlySession(sql);
    const answer = await statement();
    if (previousRole) await sql.run(RESTORE_ROLE, [previousRole]);
    return answer;
  }
  return {
    run: (text, values) => runWithAccess(() => sql.run(text, values)),
    execute: (text) => runWithAccess(() => sql.execute(text)),
  };
}
