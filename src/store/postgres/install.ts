/**
 * Checks, creates and upgrades the schema of a PostgreSQL store while the store is being opened.
 *
 * `ensureInstalled` goes through these steps: check the server's version and that it is writable;
 * create the schema if it is missing; check the role's privileges and the version of the tables;
 * upgrade outdated SQL functions; publish warnings. Every refusal tells the user what to change.
 * `requireInstalled` is the variant that changes nothing. The SQL itself is in `sql/install.ts`.
 */
import { publish } from "../../base/events/events.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import { type AllLimits, LARGE_LIMITS, POSTGRES_LIMITS } from "../limits.ts";
import { StoreDeniedError, StoreRefusedError } from "../store-errors.ts";
import type { Column } from "./answer.ts";
import type { Row } from "./execution.ts";
import { isTemporary, NO_PRIVILEGE, READ_ONLY, sqlStateOf } from "./failure.ts";
import {
  renamedText,
  type SchemaState,
  schemaStateSql,
  schemaWarnings,
  upgradeAdvice,
} from "./schema-warnings.ts";
import { secretSql } from "./sql/hints.ts";
import {
  formerNameSql,
  hasTablesSql,
  installSql,
  LARGE_COMMITS_VERSION,
  missingRightsSql,
  needsUpgradeSql,
  UNTIMED_VERSION,
} from "./sql/install.ts";
import { COPY_VERSION, firstRowsSql, MARKER_TABLE, TABLES, TABLES_VERSION } from "./sql/tables.ts";
import type { Statements } from "./statements.ts";
import { type PostgresLocation, quoted } from "./url.ts";

/** PostgreSQL 14. */
export const SERVER_VERSION_MIN = 140_000;
/** SQLSTATEs that say that a table, function or type with one of our names already exists. */
const NAME_TAKEN = ["42P07", "42723", "42710"];
/** A prefix for SQL text, which sets the isolation level and timeouts for the rest of that text. */
export const SET_TRANSACTION = `set transaction isolation level read committed;
  set local statement_timeout = 0; set local lock_timeout = '2500ms';`;
/**
 * Fails on a read-only server. It raises an error instead of returning a flag, so that the
 * statement is retried like any other during a failover.
 */
const REQUIRE_WRITABLE = `do $$ begin if current_setting('transaction_read_only') = 'on' then
  raise 'read-only' using errcode = '${READ_ONLY}'; end if; end $$;`;

/** A schema that is ready for use. */
export interface Installed {
  /**
   * Whether it has the type `untimed`, which lifts `statement_timeout` (`sql/publishing.ts`).
   * compat(data): the functions of 0.3.0 lack it.
   */
  readonly hasUntimedType: boolean;
  /** The sizes of commits that its SQL functions allow. */
  readonly limits: AllLimits;
  /** Whether it has the optional table and functions for requests (`sql/requests.ts`). */
  readonly hasRequestTable: boolean;
  /** Set if the role is only to read. */
  readonly isReader?: boolean;
  /** The OID of its table `log`, which survives a restart and a failover. */
  readonly logOid: number;
  /** The secret that signs notifications (`hints.ts`), and the server run for which it is valid. */
  readonly secret?: { readonly hex: string; readonly server: string } | undefined;
}

type SchemaReading = Pick<Installed, "logOid" | "secret"> & { readonly state: SchemaState };

/** Runs statements as one transaction, and returns the row of the last one. */
export type Run = (text: string, ...columns: Column[]) => Promise<Row>;

/**
 * Checks that the server can hold a store, and creates or upgrades the schema. A server that is
 * starting, waking up or failing over gets `connectTimeoutMs`.
 *
 * @throws StoreRefusedError, StoreDeniedError saying what to change.
 */
export async function ensureInstalled(
  statements: Statements,
  location: PostgresLocation,
): Promise<Installed> {
  const { schema } = location;
  const run = runnerFor(statements, location);
  return withCheckedServer(run, location, async ({ isInstalled, needsUpgrade }) => {
    if (!isInstalled) {
      await run(installSql(schema));
      requireRights((await run(`select ${missingRightsSql(schema)}`, "text?"))[0]);
    }
    let reading = await readOrSeedSchema(run, location);
    if (isInstalled && needsUpgrade) {
      await run(installSql(schema)).catch((error: unknown) => {
        // The role may not upgrade. The old functions work, and a warning follows.
        if (isTemporary(error)) throw error;
      });
      reading = await readOrSeedSchema(run, location);
    }
    return acceptSchema(schema, reading);
  });
}

/** Like {@link ensureInstalled}, for a role that may only read: it creates and upgrades nothing. */
export async function requireInstalled(
  statements: Statements,
  location: PostgresLocation,
): Promise<Installed> {
  const { schema, address } = location;
  const runWritable = runnerFor(statements, location);
  const run: Run = (text, ...columns) =>
    runWritable(`set transaction read only; ${text}`, ...columns);
  const [role, hasTables, formerName] = await run(
    `select quote_ident(current_user), ${hasTablesSql(schema)}, ${formerNameSql(schema)}`,
    ...(["text", "boolean", "text?"] as const),
  );
  if (formerName) throw new StoreRefusedError(renamedText(schema, formerName));
  if (hasTables !== "t") {
    throw new StoreRefusedError(
      `There is no store in schema ${schema} at ${address}. Check the database and ?schema=NAME ` +
        "in the URL.",
    );
  }
  try {
    return { ...acceptSchema(schema, await readOrSeedSchema(run, location)), isReader: true };
  } catch (error) {
    const { cause } = error as Error;
    if (sqlStateOf(cause) !== NO_PRIVILEGE) throw error;
    const s = quoted(schema);
    throw new StoreDeniedError(
      `The role ${role} may not read the tables in schema ${schema} at ${address}. Let their ` +
        `owner run: GRANT USAGE ON SCHEMA ${s} TO ${role}; ` +
        `GRANT SELECT ON ALL TABLES IN SCHEMA ${s} TO ${role}`,
      { cause },
    );
  }
}

/** A {@link Run} that retries for up to `connectTimeoutMs`, as while a server starts. */
export function runnerFor(statements: Statements, location: PostgresLocation): Run {
  const budgetMs = location.connectTimeoutMs;
  return (text, ...columns) =>
    statements.row({ text: `${SET_TRANSACTION} ${text}`, columns, budgetMs });
}

/**
 * Checks the server and the role's privileges, runs `act`, and adds advice to its errors.
 *
 * @throws StoreRefusedError if the server is read-only or too old, or the schema was renamed.
 */
export async function withCheckedServer<T>(
  run: Run,
  location: PostgresLocation,
  act: (schema: { readonly isInstalled: boolean; readonly needsUpgrade: boolean }) => Promise<T>,
): Promise<T> {
  const { schema, address } = location;
  const [version, user, hasTables, formerName, needsUpgrade, missingRights] = await run(
    `${REQUIRE_WRITABLE} select current_setting('server_version_num'), current_user,
      ${hasTablesSql(schema)}, ${formerNameSql(schema)},
      ${needsUpgradeSql(schema)}, ${missingRightsSql(schema)}`,
    ...(["integer", "text", "boolean", "text?", "boolean", "text?"] as const),
  ).catch((error: Error) => {
    if (sqlStateOf(error.cause) !== READ_ONLY) throw error;
    throw new StoreRefusedError(
      `PostgreSQL at ${address} is read-only: a replica, or default_transaction_read_only is on. ` +
        "Use the address of the primary.",
    );
  });
  if (Number(version) < SERVER_VERSION_MIN) {
    const major = Math.floor(Number(version) / 10_000);
    throw new StoreRefusedError(`${address} runs PostgreSQL ${major}. etask needs 14 or newer.`);
  }
  // An upgrade would rewrite the functions for the new name. That is left to the user, who may
  // instead rename the schema back for the processes that still use the former name.
  if (formerName) throw new StoreRefusedError(renamedText(schema, formerName));
  const isInstalled = hasTables === "t";
  try {
    if (isInstalled) requireRights(missingRights);
    return await act({ isInstalled, needsUpgrade: needsUpgrade === "t" });
  } catch (error) {
    throw withRemedy(error, location, String(user), isInstalled);
  }
}

/** Throws if rights are missing, with the SQLSTATE for which {@link withRemedy} adds its advice. */
function requireRights(rights: string | null | undefined): void {
  if (rights) throw new StoreDeniedError(`It lacks ${rights}.`, { cause: { code: NO_PRIVILEGE } });
}

/**
 * Reads the tables' version, the schema's state and the secret, normally with one query. Tables
 * that are all empty, as after TRUNCATE, get their first rows.
 *
 * @throws StoreRefusedError unless the tables are complete and have our version.
 */
async function readOrSeedSchema(run: Run, location: PostgresLocation): Promise<SchemaReading> {
  const { schema, address } = location;
  const s = quoted(schema);
  // The cast through `text` delays the look-up of `log`, which another version may not have.
  const select = `select version, ${schemaStateSql(schema)},
      case version when ${TABLES_VERSION} then '${s}.log'::text::regclass::oid end
    from (select max(version) as version from ${s}.${MARKER_TABLE}) marker`;
  const columns = ["integer?", "text", "integer?"] as const;
  const withSecret = `select *, (${secretSql(s)}), (select max(server::text) from ${s}.${MARKER_TABLE})
    from (${select}) inspected`;
  let row = await run(withSecret, ...columns, "hex?", "text?").catch((error: Error) => {
    // Class 42: the tables have another layout. Their version can still be read.
    if (!sqlStateOf(error.cause)?.startsWith("42")) throw error;
    return run(select, ...columns);
  });
  const hasMarkerRow = row[0] !== null;
  if (!hasMarkerRow) {
    // `no_data_found` (P0002) is retried for a while, because a dump may still be loading.
    const seed = `do $$ begin ${firstRowsSql(s)}
      if not exists (select from ${s}.${MARKER_TABLE}) then raise no_data_found; end if; end $$;`;
    row = await run(`${seed} ${select}`, ...columns).catch((error: Error) => {
      if (sqlStateOf(error.cause) !== "P0002") throw error;
      throw new StoreRefusedError(
        `The store in schema ${schema} at ${address} is incomplete: only some of its tables were ` +
          "emptied or restored. Restore all of them, or delete all tasks with: " +
          `TRUNCATE ${TABLES.map((table) => `${s}.${table}`).join(", ")}`,
      );
    });
  }
  const [version, json, logOid, hex, server] = row;
  if (Number(version) === COPY_VERSION) {
    throw new StoreRefusedError(
      `The schema ${schema} at ${address} holds an unfinished copy of another store. Wait for ` +
        "etask store copy to finish. If it was interrupted, run it again.",
    );
  }
  if (Number(version) !== TABLES_VERSION) {
    throw new StoreRefusedError(
      `The tables in schema ${schema} at ${address} have version ${version}, and this etask ` +
        `reads version ${TABLES_VERSION}. Nothing was changed. Upgrade etask, or use another schema.`,
    );
  }
  const secret = hex && server ? { hex, server } : undefined;
  return { state: JSON.parse(String(json)) as SchemaState, logOid: Number(logOid), secret };
}

/** Publishes a schema's warnings. @throws StoreRefusedError if it lacks required functions. */
export function acceptSchema(schema: string, { state, logOid, secret }: SchemaReading): Installed {
  if (state.lacksFunctions) {
    throw new StoreRefusedError(
      `The schema ${schema} has lost SQL functions of etask, which this role could not create. ` +
        upgradeAdvice(schema),
    );
  }
  for (const warning of schemaWarnings(schema, state)) {
    publish("etask:store:misconfigured", warning);
  }
  const hasUntimedType = state.functionsVersion >= UNTIMED_VERSION;
  const hasRequestTable = !state.missing.includes("requests");
  // The two sets of limits differ only in that `POSTGRES_LIMITS` allows more parts in a commit.
  const limits = state.functionsVersion >= LARGE_COMMITS_VERSION ? POSTGRES_LIMITS : LARGE_LIMITS;
  return { hasUntimedType, hasRequestTable, limits, logOid, secret };
}

/** Adds the remedy to an error about a missing privilege or a taken name; returns others as is. */
function withRemedy(
  error: unknown,
  { schema, address }: PostgresLocation,
  user: string,
  isInstalled: boolean,
): unknown {
  const cause = (error as Error).cause;
  const state = sqlStateOf(cause);
  if (state !== undefined && NAME_TAKEN.includes(state)) {
    return new StoreRefusedError(
      `The schema ${schema} at ${address} is used by something else: ${(cause as Error).message}. ` +
        "Nothing was changed. Give etask a schema of its own, with ?schema=NAME in the URL.",
    );
  }
  if (state !== NO_PRIVILEGE) return error;
  const sql = `npx etask postgres sql --schema ${schema} ${shellOption("--role", user)}`;
  const why = cause instanceof Error ? `${cause.message}.` : (error as Error).message;
  const text = isInstalled
    ? `may not use the tables in schema ${schema} at ${address}: ${why} That right lets a role ` +
      "change and delete every task. A role that should only read can query the views " +
      `${schema}.tasks, ${schema}.steps and ${schema}.schedules instead. To grant the right, ` +
      `let the tables' owner run the GRANT statements at the end of: ${sql}`
    : `may not create the tables in schema ${schema} at ${address}: ${why} Nothing was created. ` +
      `Let an administrator run the output of: ${sql}`;
  return new StoreDeniedError(`The role ${user} ${text}`, { cause });
}
