/**
 * Connects to PostgreSQL when a store is opened, and makes sure that its schema is usable.
 *
 * Usually the schema is installed and current, and no lease has expired. A query that is sent with
 * the connection's first statement finds that out, so the check costs no round trip. If anything is
 * amiss, it has no answer. Then `install.ts` repairs the schema or says what is wrong.
 */
import type { Revision } from "../store.ts";
import type { StartupQuery } from "./connection.ts";
import { Database } from "./database.ts";
import {
  acceptSchema,
  ensureInstalled,
  requireInstalled,
  SERVER_VERSION_MIN,
  SET_TRANSACTION,
} from "./install.ts";
import { type SchemaState, schemaStateSql } from "./schema-warnings.ts";
import { secretSql } from "./sql/hints.ts";
import { formerNameSql, missingRightsSql, needsUpgradeSql } from "./sql/install.ts";
import { MARKER_TABLE, TABLES_VERSION } from "./sql/tables.ts";
import type { Statements } from "./statements.ts";
import { type PostgresLocation, quoted } from "./url.ts";

/** It is short, because a long wait while connecting would look like an unreachable server. */
const LOCK_WAIT_MS = 10;

interface ReadySchema {
  readonly facts: SchemaState;
  readonly logOid: number;
  readonly secret: string | null;
  readonly server: string;
  readonly revision: Revision;
}

/**
 * `isReader`: the store only reads, so nothing is installed. `isLeaseThread`: it only renews
 * leases, and can do without the secret that signs notifications.
 *
 * @throws StoreError when the server cannot be reached, refuses us or must not be used.
 */
export async function openDatabase(
  statements: Statements,
  location: PostgresLocation,
  { isReader, isLeaseThread }: { readonly isReader: boolean; readonly isLeaseThread: boolean },
): Promise<Database> {
  const budgetMs = location.connectTimeoutMs;
  const ready = isReader ? undefined : await openIfReady(statements, location);
  if (ready) return ready;
  const installed = await (isReader ? requireInstalled : ensureInstalled)(statements, location);
  const database = new Database(statements, location, installed);
  // The first poll ends expired leases, and learns the server's identity and newest revision.
  await database.maintain(undefined, [], { budgetMs });
  if (installed.secret?.server === database.server) database.secret.use(installed.secret.hex);
  else if (!isLeaseThread) await database.secret.load({ budgetMs });
  return database;
}

async function openIfReady(statements: Statements, location: PostgresLocation) {
  const { schema } = location;
  const query = readinessQuery(schema);
  await statements.connect(query);
  if (!query.answer) return undefined;
  const { facts: state, logOid, secret, server, revision }: ReadySchema = JSON.parse(query.answer);
  const database = new Database(statements, location, acceptSchema(schema, { state, logOid }));
  database.server = server;
  database.noteRevision(revision);
  if (secret) database.secret.use(secret);
  return database;
}

/**
 * The SQL that selects a {@link ReadySchema}. A DO block returns nothing, so it leaves its result
 * in the setting `etask.ready`. It swallows errors, so that they do not reach the server's log.
 */
function readinessQuery(schema: string): StartupQuery {
  const s = quoted(schema);
  const setup = `${SET_TRANSACTION} set local lock_timeout = ${LOCK_WAIT_MS}; do $ready$ begin
    if current_setting('server_version_num')::int < ${SERVER_VERSION_MIN}
      or current_setting('transaction_read_only') = 'on'
      or (select max(version) from ${s}.${MARKER_TABLE}) is distinct from ${TABLES_VERSION}
      or ${formerNameSql(schema)} is not null
      or ${needsUpgradeSql(schema)}
      or (${missingRightsSql(schema)}) is not null
      or exists (select from ${s}.leases where expires < now())
    then return; end if;
    perform set_config('etask.ready', json_build_object(
      'facts', ${schemaStateSql(schema)},
      'logOid', '${s}.log'::regclass::oid::bigint,
      'secret', (${secretSql(s)}),
      'server', ${s}.server(),
      'revision', ${s}.readable(null))::text, true);
  exception when others then null;
  end $ready$;`;
  return { setup, expression: "current_setting('etask.ready', true)" };
}
