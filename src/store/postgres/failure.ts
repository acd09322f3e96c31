/**
 * Classifies the errors of PostgreSQL, its proxies and `pg`. `postgresError` turns each one into
 * a `StoreError`, with advice for the user. The predicates tell the code that runs statements
 * whether to retry, to reconnect, or to ask for less.
 *
 * Most decisions rest on the SQLSTATE, PostgreSQL's five-character error code, whose first two
 * characters are its class. `RAISED` has the codes that our own SQL functions raise.
 */
import { messageOf } from "../../base/errors.ts";
import { causesOf } from "../../base/values/causes.ts";
import {
  HistoryLostError,
  InvalidCommitError,
  LeaseLostError,
  StoreDeniedError,
  type StoreError,
  StoreFullError,
  StoreRefusedError,
  StoreUnavailableError,
} from "../store-errors.ts";
import { NOT_BOUND } from "./channel-binding.ts";
import { PASSWORD_FAILED } from "./client-config.ts";
import { RAISED } from "./sql/common.ts";

/**
 * Ways in which a login or TLS is refused, each with its advice. The patterns are tested against
 * "CODE message", and the first match counts. The message is needed because a proxy gives all of
 * its refusals one code, and the errors of `pg` itself have no code.
 */
const DENIALS: readonly (readonly [RegExp, string])[] = [
  [
    /^\w*(SELF_SIGNED_CERT|UNABLE_TO_(VERIFY|GET_ISSUER)|CERT_SIGNATURE)/,
    "Give the certificate of the server's authority as sslrootcert=FILE (in postgresStore: " +
      "ssl.ca). To encrypt without verifying the server, use sslmode=no-verify.",
  ],
  [/^ERR_TLS_CERT_ALTNAME/, "Connect to a host name that the certificate lists."],
  [/^CERT_(HAS_EXPIRED|NOT_YET)/, "Renew the server's certificate, or correct this host's clock."],
  [/^(ENOENT|EACCES|EISDIR) .*, (open|read)/, "Give the absolute path of a readable TLS file."],
  [/mac verify failure|bad decrypt/i, "Give the passphrase of the client's key as sslpassword."],
  [/verify-ca requires/, "Add sslrootcert=FILE."],
  [
    /valid client certificate|certificate authentication|^ERR_SSL\S*ALERT\S*(CERT|_CA)/,
    "Give a client certificate that the server accepts, as sslcert=FILE and sslkey=FILE.",
  ],
  [/^(\w*CERT|ERR_(TLS|SSL|OSSL)|UNABLE_TO_|CRL_)/, "Check the TLS settings and certificates."],
  [/not support SSL/, "Turn on TLS on the server, or use sslmode=disable on a trusted network."],
  [/SSL (connection is )?required|connection is insecure/i, "Add sslmode=verify-full."],
  [
    /pg_hba.*(no encryption|SSL off)/,
    "If the server requires TLS, add sslmode=verify-full. Otherwise allow this host in pg_hba.conf.",
  ],
  [/pg_hba/, "Allow this host, user and database in pg_hba.conf."],
  [
    new RegExp(NOT_BOUND),
    "channel_binding=require needs SCRAM, a current pg and no PgBouncer, or sslmode=verify-full.",
  ],
  [/no password/i, "Give the password of the user, or set PGPASSWORD."],
  [/^28P01|authentication failed/i, "Check the user and the password."],
  [
    /tenant(\/| or )user .*not found|no tenant identifier/i,
    "Check the host, and that the user has the form ROLE.PROJECT.",
  ],
  [/^28|no such user/i, "Check that the user exists and may log in."],
];
/** A schema, table, function or row of ours is missing, as during a restore. */
const TABLES_MISSING = ["3F000", "42P01", "42883", "P0002"];
/** The role lacks a privilege. */
export const NO_PRIVILEGE = "42501";
/** The server is a replica, or was made read-only. */
export const READ_ONLY = "25006";
/** What to do about {@link READ_ONLY}. */
export const READ_ONLY_ADVICE: string =
  "After a failover, use the address of the primary. Otherwise check the server's disk, and turn " +
  "default_transaction_read_only off.";
/** The server, the role or the database has reached its limit of connections. */
const TOO_MANY_CONNECTIONS = "53300";
/** Lists who holds the server's connections. */
export const HOLDERS_SQL: string =
  "SELECT usename, application_name, client_addr, state, count(*) FROM pg_stat_activity " +
  "WHERE datname IS NOT NULL GROUP BY 1, 2, 3, 4 ORDER BY 5 DESC";
const BALANCING_ADVICE =
  "If a proxy balances reads over replicas, send all of etask's statements to the primary. In " +
  "pgpool.conf, set: app_name_redirect_preference_list = 'etask:primary'";
/**
 * SQLSTATEs of temporary failures: connection (08), deadlock or serialization (40), resources (53),
 * lock timeout (55P03), shutdown or cancel (57), and system errors such as I/O (58).
 */
const TEMPORARY_STATES = /^(08|40|53|55P03|57|58)/;

/** The disk, the memory, `temp_file_limit` or a limit of the server's program did not suffice. */
const TOO_LARGE = ["53100", "53200", "53400", "54000"];

/** How PgBouncer and Supabase's pooler say that they have too many clients. */
const POOLER_FULL = /\(max_client_conn\)|max client(s| connections) reached/i;
/** How PgBouncer and Neon's proxy report 3D000, an unknown database. */
const NO_DATABASE = /^no such database|^database ".*" does not exist/;

/**
 * Whether the proxy of Supabase or Neon has refused or ended a connection. Both use XX000, as
 * PostgreSQL does for internal errors such as corruption. But PostgreSQL also names the routine.
 */
export function isProxyFailure(error: unknown): boolean {
  const { code, routine } = Object(error);
  return code === "XX000" && routine === undefined;
}

/** The SQLSTATE of an error of the server. A failed connection has none. */
export function sqlStateOf(error: unknown): string | undefined {
  if (isProxyFailure(error)) return undefined;
  const { code } = Object(error) as { readonly code?: unknown };
  // The codes of sockets, such as EPIPE, have no digit.
  return typeof code === "string" && /^(?=.*\d)[0-9A-Z]{5}$/.test(code) ? code : undefined;
}

/** Whether an error of the user's SQL library has one of these SQLSTATEs. */
export function hasSqlState(error: unknown, ...states: readonly string[]): boolean {
  return [...causesOf(error)].some((cause) => {
    const { code, originalCode, parent, meta } = Object(cause);
    const ofPrisma = [originalCode, meta?.code, meta?.driverAdapterError?.cause?.originalCode];
    return [code, parent?.code, ...ofPrisma].some((each) => states.includes(each));
  });
}

/** Whether the server, or a pooler, has refused a connection because it has too many. */
export function lacksConnection(error: unknown): boolean {
  const isPoolerFull = (each: unknown) => POOLER_FULL.test(messageOf(each));
  return hasSqlState(error, TOO_MANY_CONNECTIONS) || [...causesOf(error)].some(isPoolerFull);
}

/** Whether the connection has broken, or its server is read-only or has interrupted the session. */
export function endsConnection(error: unknown): boolean {
  const state = sqlStateOf(error);
  return state === undefined || state === READ_ONLY || /^(08|57)/.test(state);
}

/** Whether a read that failed with this `StoreError` may succeed if it asks for less. */
export function needsSmallerRead(error: unknown): boolean {
  return TOO_LARGE.includes(sqlStateOf(Object(error).cause) ?? "");
}

/** Whether the same statement may succeed later. */
export function isTemporary(error: unknown): boolean {
  if (!(error instanceof StoreUnavailableError)) return false;
  // An error without an SQLSTATE counts as a connection failure (class 08).
  const state = sqlStateOf(error.cause) ?? "08";
  return TEMPORARY_STATES.test(state) || state === READ_ONLY || TABLES_MISSING.includes(state);
}

/** The error for a failed statement or connection. `mayHaveWritten`: a write had been sent. */
export function postgresError(
  address: string,
  error: unknown,
  mayHaveWritten: boolean,
): StoreError {
  const state = sqlStateOf(error) ?? "";
  const { detail = "", code = "" } = Object(error) as { detail?: string; code?: string };
  const description =
    messageOf(error).replace(/^SASL.*password must be.*/, "no password was given") || code;
  const server = `PostgreSQL at ${address}`;
  const text = `${server}: ${description}.`;
  const cause = { cause: error };
  // compat(data): behind a pooler, the SQL functions of an earlier release depend on the default
  // isolation level.
  if (state === RAISED.isolation) {
    return new StoreRefusedError(
      `${server} uses the isolation level ${description}, for which the SQL functions of ` +
        "etask need an upgrade. Let the schema's owner run the output of: npx etask postgres sql",
    );
  }
  if (state === RAISED.leaseLost) return new LeaseLostError(detail);
  // This error has no `cause`, which makes bulk calls split the commit and try again.
  if (state === RAISED.readsTooMuch) return new InvalidCommitError(`${text} Send fewer parts.`);
  if (state === RAISED.historyLost) return new HistoryLostError(description, Number(detail));
  if (state === RAISED.ahead) return new StoreUnavailableError(description, "no", error);
  if (state === NO_PRIVILEGE) return new StoreDeniedError(text, cause);
  const denial = adviceForDenial(String(code), description);
  if (denial !== undefined) return new StoreDeniedError(`${text} ${denial}`, cause);
  // 3D000: unknown database. Below, 53100: disk full.
  if (state === "3D000" || NO_DATABASE.test(description)) {
    return new StoreRefusedError(`${text} Create the database, or correct the URL.`, cause);
  }
  const applied =
    mayHaveWritten && state !== READ_ONLY && state !== RAISED.otherServer ? "unknown" : "no";
  const unavailable = (message: string) => new StoreUnavailableError(message, applied, error);
  if (TABLES_MISSING.includes(state)) {
    const advice = "The tables of etask are missing. Restore them, or restart to create new ones.";
    return unavailable(`${text} ${advice}`);
  }
  if (state === READ_ONLY) return unavailable(`${server} is read-only. ${READ_ONLY_ADVICE}`);
  if (state === RAISED.otherServer) {
    const problem = "answered from a replica, or from a server that has just started.";
    return unavailable(`${server} ${problem} ${BALANCING_ADVICE}`);
  }
  if (lacksConnection(error))
    return unavailable(`${server} has no free connection: ${description}.`);
  if (state === "53100") return new StoreFullError(`${text} Free up disk space.`, applied, error);
  return unavailable(text);
}

/** What to do about an error, if it means that the login or TLS was refused. */
function adviceForDenial(code: string, message: string): string | undefined {
  // The user's password function has failed. Its message, perhaps from a token service, may match a
  // pattern but is not about the database, and the next call may succeed.
  if (message.startsWith(PASSWORD_FAILED)) return undefined;
  return DENIALS.find(([pattern]) => pattern.test(`${code} ${message}`))?.[1];
}
