/** SQL fragments and constants that the other files of this folder share. */
/** The SQLSTATE codes that our functions raise, always before anything is committed. */
export const RAISED = {
  isolation: "ET001",
  /** The detail is the lease. */
  leaseLost: "ET002",
  /** The detail is the next revision that the log has. */
  historyLost: "ET003",
  ahead: "ET004",
  /** This is not the server that a commit expects, or nothing was written on it yet. */
  otherServer: "ET005",
  /** The refused parts of a commit would read too much; it can be sent again in pieces. */
  readsTooMuch: "ET006",
} as const;

/**
 * The settings of our statements. Plans must not depend on statistics, which are always out of date
 * for tables that grow and shrink within seconds. A wait for a locked table times out. Each value
 * is spelled as the server shows it.
 */
export const PINS = {
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  jit: "off",
  plan_cache_mode: "force_generic_plan",
  lock_timeout: "2500ms",
} as const;

function eachPin(sql: (name: string, value: string) => string, separator: string): string {
  return Object.entries(PINS)
    .map(([name, value]) => sql(name, value))
    .join(separator);
}

/** For every function that a client or a procedure calls; the functions below inherit them. */
export const PINNED: string = eachPin((name, value) => `set ${name} = '${value}'`, " ");

const LACKS_PIN = eachPin((name, value) => `current_setting('${name}') <> '${value}'`, " or ");
const SET_PINS = eachPin((name, value) => `set_config('${name}', '${value}', true)`, " || ");

/**
 * PL/pgSQL that sets the {@link PINS} until the transaction ends, for a procedure, which cannot be
 * `PINNED`. A direct connection has them already, and a transaction that changes no setting is
 * cheaper.
 */
export const PIN_TRANSACTION: string = `if ${LACKS_PIN} then unused := ${SET_PINS}; end if;`;

/** The first half of our advisory locks: "etas" in ASCII. */
export const LOCK_CLASS = 0x65746173;

/** The arguments of the advisory lock of writers. */
export function lockKey(s: string): string {
  return `${LOCK_CLASS}, '${s}.log'::regclass::oid::int`;
}

/** The expression for the start of the server and the database. It needs no privilege. */
export const LOCATION_SQL =
  "extract(epoch from pg_postmaster_start_time())::text || '/' || current_database()::text";

/**
 * The server that a commit expects is passed as its last read, with this dummy part number.
 * compat(data): so `commit` keeps its parameters, and its older versions ignore the server.
 */
export const SERVER_PART = -2;

/** The expression for the highest revision in a table. It starts faster than max(). */
export function newestIn(table: string): string {
  return `(select n.revision from ${table} n order by 1 desc limit 1)`;
}

/** The expression for the bytes of the entry `e`; `wire.ts` reads them. */
export function packed(e: string): string {
  return `int4send(length(${e}.key)) || int4send(coalesce(length(${e}.value), -1))
      || int8send(${e}.created) || int8send(${e}.modified) || int8send(${e}.version)
      || int8send(coalesce(${e}.lease, 0)) || ${e}.key || coalesce(${e}.value, '')`;
}
