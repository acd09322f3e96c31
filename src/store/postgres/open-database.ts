/**
 * Connects to PostgreSQL when a store is opened, and makes sure that its schema is usable.
 *
 * Usually the schema is installed and current, and no lease has expired. A *greeting*, SQL that is
 * sent along with the first statement of the new connection, finds that out, so the check costs no
 * round trip. If anything is amiss, the greeting has no answer. Then `install.ts` makes each check
 * separately, and repairs the schema or says what is wrong.
 */
import type { Revision } from "../store.ts";
import type { Greeting } from "./connection.ts";
import { Database } from "./database.ts";
import {
  accepted,
  ensureInstalled,
  lackedRightsSql,
  needsUpgradeSql,
  requireInstalled,
  SERVER_VERSION_MIN,
  SET_TRANSACTION,
} from "./install.ts";
import { type SchemaFacts, schemaFactsSql } from "./schema-warnings.ts";
import { secretSql } from "./sql/hints.ts";
import { formerNameSql } from "./sql/install.ts";
import { MARKER_TABLE, TABLES_VERSION } from "./sql/tables.ts";
import type { Statements } from "./statements.ts";
import { type PostgresLocation, quoted } from "./url.ts";

/**
 * The greeting's wait for a locked table. It is short because it counts against the time limit for
 * connecting, so a long wait would look like an unreachable server.
 */
const LOCK_WAIT_MS = 10;

/** The greeting's answer if the schema is ready for use. */
interface ReadySchema {
  readonly facts: SchemaFacts;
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
  const { schema, connectTimeoutMs: budgetMs } = location;
  const ready = isReader ? undefined : await openIfReady(statements, schema);
  if (ready) return ready;
  const installed = await (isReader ? requireInstalled : ensureInstalled)(statements, location);
  const database = new Database(statements, quoted(schema), installed, isReader);
  // The first poll ends expired leases, and learns the server's identity and newest revision.
  await database.tend(undefined, [], { budgetMs });
  if (installed.secret?.server === database.server) database.secret.use(installed.secret.hex);
  else if (!isLeaseThread) await database.secret.load({ budgetMs });
  return database;
}

async function openIfReady(statements: Statements, schema: string): Promise<Database | undefined> {
  const greeting = greetingFor(schema);
  await statements.connect(greeting);
  if (!greeting.answer) return undefined;
  const { facts, logOid, secret, server, revision }: ReadySchema = JSON.parse(greeting.answer);
  const database = new Database(statements, quoted(schema), accepted(schema, { facts, logOid }));
  database.server = server;
  database.note(revision);
  if (secret) database.secret.use(secret);
  return database;
}

/**
 * The SQL that selects a {@link ReadySchema}. A DO block returns nothing, so it leaves its result
 * in the setting `etask.ready`. It swallows errors, so that they do not reach the server's log.
 */
function greetingFor(schema: string): Greeting {
  const s = quoted(schema);
  const before = `${SET_TRANSACTION} set local lock_timeout = ${LOCK_WAIT_MS}; do $ready$ begin
    if current_setting('server_version_num')::int < ${SERVER_VERSION_MIN}
      or current_setting('transaction_read_only') = 'on'
      or (select max(version) from ${s}.${MARKER_TABLE}) is distinct from ${TABLES_VERSION}
      or ${formerNameSql(schema)} is not null
      or ${needsUpgradeSql(schema)}
      or (${lackedRightsSql(schema)}) is not null
      or exists (select from ${s}.leases where expires < now())
    then return; end if;
    perform set_config('etask.ready', json_build_object(
      'facts', ${schemaFactsSql(schema)},
      'logOid', '${s}.log'::regclass::oid::bigint,
      'secret', (${secretSql(s)}),
      'server', ${s}.server(),
      'revision', ${s}.readable(null))::text, true);
  exception when others then null;
  end $ready$;`;
  return { before, value: "current_setting('etask.ready', true)" };
}
