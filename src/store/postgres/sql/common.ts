/** SQL fragments and constants that this folder shares. `s` is the quoted schema. */

/** The SQLSTATE codes that our functions raise, always before anything is committed. */
export const RAISED = {
  isolation: "ET001",
  /** The detail is the lease. */
  leaseLost: "ET002",
  /** The detail is the next revision that the log has. */
  historyLost: "ET003",
  /** The requested revision is higher than the server's newest. */
  ahead: "ET004",
  /** This is not the server that a commit expects, or nothing was written on it yet. */
  otherServer: "ET005",
  /** The refused parts of a commit would read too much; it can be sent again in pieces. */
  readsTooMuch: "ET006",
} as const;

/**
 * The settings that a direct connection has for its whole session. They force index scans, because
 * statistics are always out of date for tables that grow and shrink within seconds. A wait for a
 * locked table times out. Each value is spelled as `current_setting` returns it.
 */
export const SESSION_SETTINGS = {
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  jit: "off",
  lock_timeout: "2500ms",
} as const;

/**
 * The settings inside our functions and procedures, which also force cached plans. A session must
 * not do that: `pg_stat_statements` counts a CALL only once for each plan.
 */
export const QUERY_SETTINGS: Readonly<Record<string, string>> = {
  ...SESSION_SETTINGS,
  plan_cache_mode: "force_generic_plan",
};

/**
 * The SET clauses that give a function the {@link QUERY_SETTINGS}. Every function that a client or
 * a procedure calls needs them; the functions that it calls in turn inherit them.
 */
export const FUNCTION_SETTINGS: string = Object.entries(QUERY_SETTINGS)
  .map(([name, value]) => `set ${name} = '${value}'`)
  .join(" ");

const LACKS_SESSION_SETTING = Object.entries(SESSION_SETTINGS)
  .map(([name, value]) => `current_setting('${name}') <> '${value}'`)
  .join(" or ");
const SET_ALL = Object.entries(QUERY_SETTINGS)
  .map(([name, value]) => `set_config('${name}', '${value}', true)`)
  .join(" || ");

/**
 * PL/pgSQL that sets them until the transaction ends, for procedures, which cannot have SET
 * clauses. It checks first: a connection without a pooler has all but one already, and each change
 * costs time. It needs a variable `unused`.
 */
export const TRANSACTION_SETTINGS: string = `if ${LACKS_SESSION_SETTING} then unused := ${SET_ALL};
    else unused := set_config('plan_cache_mode', '${QUERY_SETTINGS.plan_cache_mode}', true);
    end if;`;

/** The start of a procedure that writes. Only a new transaction can choose its isolation level. */
export const READ_COMMITTED = `if current_setting('transaction_isolation') <> 'read committed' then
    commit;
    set transaction isolation level read committed;
  end if;`;

/** The first of the two numbers that identify our advisory locks: "etas" in ASCII. */
export const LOCK_CLASS = 0x65746173;

/** The arguments of the advisory lock of writers. */
export function lockKey(s: string): string {
  return `${LOCK_CLASS}, '${s}.log'::regclass::oid::int`;
}

/** The expression for `{server's start time}/{database name}`. It needs no privilege. */
export const LOCATION_SQL =
  "extract(epoch from pg_postmaster_start_time())::text || '/' || current_database()::text";

/** The expression for the highest revision in a table. It starts faster than max(). */
export function newestIn(table: string): string {
  return `(select n.revision from ${table} n order by 1 desc limit 1)`;
}

/**
 * The expression that serializes the entry `e` for `wire.ts`: the lengths of key and value (-1 for
 * a deletion), four 64-bit numbers, the key, and the value.
 */
export function packed(e: string): string {
  return `int4send(length(${e}.key)) || int4send(coalesce(length(${e}.value), -1))
      || int8send(${e}.created) || int8send(${e}.modified) || int8send(${e}.version)
      || int8send(coalesce(${e}.lease, 0)) || ${e}.key || coalesce(${e}.value, '')`;
}
