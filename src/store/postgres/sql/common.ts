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
 * The settings for our statements. They force index scans and cached plans, because statistics are
 * always out of date for tables that grow and shrink within seconds. A wait for a locked table
 * times out. Each value is spelled as `current_setting` returns it.
 */
export const QUERY_SETTINGS = {
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  jit: "off",
  plan_cache_mode: "force_generic_plan",
  lock_timeout: "2500ms",
} as const;

function joined(sql: (name: string, value: string) => string, separator: string): string {
  return Object.entries(QUERY_SETTINGS)
    .map(([name, value]) => sql(name, value))
    .join(separator);
}

/**
 * The SET clauses that give a function the {@link QUERY_SETTINGS}. Every function that a client or
 * a procedure calls needs them; the functions that it calls in turn inherit them.
 */
export const FUNCTION_SETTINGS: string = joined((name, value) => `set ${name} = '${value}'`, " ");

const LACKS_SETTING = joined((name, value) => `current_setting('${name}') <> '${value}'`, " or ");
const SET_ALL = joined((name, value) => `set_config('${name}', '${value}', true)`, " || ");

/**
 * PL/pgSQL that sets them until the transaction ends, for procedures, which cannot have SET
 * clauses. It checks first: a connection without a pooler has the settings already, and a
 * transaction that changes no setting is cheaper. It needs a variable `unused`.
 */
export const TRANSACTION_SETTINGS: string = `if ${LACKS_SETTING} then unused := ${SET_ALL}; end if;`;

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
