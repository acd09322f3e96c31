/**
 * The health checks of a PostgreSQL store. They turn a report about the server into findings.
 * `checkPostgres` is the full check of `etask doctor`, including advice on the setup;
 * `postgresProblems` is the subset that also runs periodically.
 *
 * `NO_WRITES` marks a finding as the cause of the problems that follow when writes fail.
 */

import { messageOf } from "../base/errors.ts";
import { throwReplaced } from "../base/package-folder.ts";
import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { mebibytes } from "../base/text/mebibytes.ts";
import { sentencesOf } from "../base/text/sentences.ts";
import { causesOf } from "../base/values/causes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { HOLDERS_SQL, lacksConnection } from "../store/postgres/failure.ts";
import type { PostgresReport, PostgresState } from "../store/postgres/report.ts";
import {
  outdatedText,
  type SchemaWarning,
  schemaWarnings,
} from "../store/postgres/schema-warnings.ts";
import type { PostgresLocation } from "../store/postgres/url.ts";
import { NO_WRITES } from "./causes.ts";
import { type Advice, error, type Finding, INTERNAL, ok, warning } from "./finding.ts";
import { adviseShell, adviseSql } from "./server-commands.ts";

const CHECK = "postgres";
/** An open transaction matters from this age on, or once this many others have followed it. */
const LONG = { seconds: 60, behind: 100_000 };
const CONNECTIONS_SHARE = 0.9;
const ROLES_MAX = 200;

/** Asks the server about itself. */
export async function checkPostgres(location: PostgresLocation): Promise<Finding[]> {
  const { reportPostgres } = await import("../store/postgres/report.ts").catch(throwReplaced);
  return postgresFindings(location, await reportPostgres(location));
}

function postgresFindings({ schema }: PostgresLocation, report: PostgresReport): Finding[] {
  const { version, bytes } = report;
  const size = bytes === null ? "" : `schema ${schema} has ${mebibytes(bytes)}; `;
  const outdated = outdatedText(schema, report);
  // Opening the store reports a schema that it cannot create.
  const hasTables = bytes !== null || report.lockedBy !== null;
  const warnings = hasTables ? schemaWarnings(schema, report) : [];
  const found = [
    ok(CHECK, `PostgreSQL ${version}; ${size}${connectionsText(report)}`),
    ...roleTexts(schema, report).map((text) => ok(CHECK, text)),
    ...(outdated ? [ok(CHECK, outdated)] : []),
    ...postgresProblems(report),
    ...warnings.map((each) => schemaFinding(schema, each)),
  ];
  if (!report.listens) {
    const headline =
      "notifications do not arrive, as behind a pooler: tasks start up to 100 ms later";
    const details = ["With ?listen=HOST:PORT in the store URL, they come from the server itself"];
    found.push(warning("postgres-setup", { headline, details }, {}));
  }
  if (report.replicas > 0 && !report.synchronous) {
    const headline = "replication is asynchronous: a failover can lose the last accepted tasks";
    const details = ["No replica is named in synchronous_standby_names"];
    found.push(warning("postgres-setup", { headline, details }, {}));
  }
  return found;
}

function schemaFinding(schema: string, { problem, note }: SchemaWarning): Finding {
  const [headline, ...details] = sentencesOf(problem);
  if (note) return warning("postgres-setup", { headline, details: [...details, note] }, {});
  const command = `npx etask postgres sql --schema ${schema}`;
  const advice = adviseShell(OPERATING_STEPS.upgradeSchema(), command);
  return warning("postgres-setup", { headline, details }, advice);
}

function adviseSetting(setting: "fsync" | "autovacuum"): Advice {
  const step = OPERATING_STEPS.turnOnSetting(setting);
  return adviseSql(step, `ALTER SYSTEM SET ${setting} = on`, "SELECT pg_reload_conf()");
}

function adviseEnding(pid: number): Advice {
  return adviseSql(OPERATING_STEPS.endTransaction(), `SELECT pg_terminate_backend(${pid})`);
}

/** A higher limit of connections would not help against a leak. */
function adviseConnections(): Advice {
  return adviseSql(OPERATING_STEPS.freeConnections(), HOLDERS_SQL);
}

/**
 * Notes on which database roles can change tasks, and on whether their privileges make etask ignore
 * the values in notifications.
 */
function roleTexts(schema: string, { roles }: PostgresReport): string[] {
  const ignored = "values in notifications are ignored, so starts and results take one more read";
  if (!roles) {
    const hidden = "this role may not read pg_roles";
    return [`the roles that may change tasks are unknown: ${hidden}`, `${ignored}: ${hidden}`];
  }
  const { writers, secretReaders } = roles;
  const changers = `tasks may be changed by ${firstFew(["superusers", ...writers], ROLES_MAX)}`;
  if (secretReaders.length === 0) return [changers];
  const readers = firstFew(secretReaders, ROLES_MAX);
  return [changers, `${ignored}: ${readers} may read ${schema}.entries but not write it`];
}

function connectionsText({ connections, connectionsMax }: PostgresState): string {
  return `${connections} of ${connectionsMax} connections are in use`;
}

/** What is wrong with a server now, without advice on a set-up that may be intended. */
export function postgresProblems(report: PostgresState): Finding[] {
  const { connections, connectionsMax, oldest } = report;
  const found: Finding[] = blockerFindings(report).map((each) => ({
    ...each,
    [INTERNAL]: NO_WRITES,
  }));
  if (!report.fsync && !report.isNeon) {
    const message = "fsync is off: a power failure can lose tasks and damage the database";
    const advice = adviseSetting("fsync");
    found.push({ ...error("postgres-setup", message, advice), key: "fsync" });
  }
  if (!report.autovacuum) {
    const advice = adviseSetting("autovacuum");
    const message = "autovacuum is off: the tables grow without limit";
    found.push({ ...error("postgres-setup", message, advice), key: "autovacuum" });
  }
  if (connections >= CONNECTIONS_SHARE * connectionsMax) {
    const holders = report.holders.map(
      ({ user, application, count }) =>
        `${count} by role ${user}${application && ` (${application})`}`,
    );
    const message = `${connectionsText(report)}: ${holders.join(", ")}`;
    found.push(warning("postgres-connections", message, adviseConnections()));
  }
  if (oldest && ((oldest.seconds ?? 0) >= LONG.seconds || oldest.behind >= LONG.behind)) {
    const { pid, user, application, seconds, behind, blocked } = oldest;
    const age = seconds === null ? `${behind} transactions` : `${seconds} s`;
    const effect =
      blocked > 0
        ? `its locks block ${counted(blocked, "other session")}`
        : "until it ends, nothing is vacuumed and the tables grow";
    const message =
      `a transaction of ${user} (process ${pid}${application && `, ${application}`}) has been open ` +
      `for ${age}: ${effect}`;
    const advice = adviseEnding(pid);
    found.push(warning("postgres-long-transaction", message, advice));
  }
  return found.map((each) => ({ key: `${each.code}`, ...each }));
}

/** The finding in the error of a call, if the server has refused it a connection. */
export function refusalFindings(thrown: unknown): Finding[] {
  if (!lacksConnection(thrown)) return [];
  const reason = messageOf([...causesOf(thrown)].at(-1));
  const message = `PostgreSQL has no free connection: ${reason}`;
  return [error("postgres-connections", message, adviseConnections())];
}

/** What keeps a running server from confirming writes. */
function blockerFindings({ lockedBy, waitsForReplica, readOnly }: PostgresState): Finding[] {
  const found: Finding[] = [];
  if (readOnly) {
    const message = "the database is read-only: no task can be enqueued, started or finished";
    found.push(error("store-read-only", message, OPERATING_STEPS.allowWrites()));
  }
  if (lockedBy !== null) {
    const headline = `process ${lockedBy} locks a table of the store: no task can be written`;
    const details = [`SELECT * FROM pg_stat_activity WHERE pid = ${lockedBy} shows what it does`];
    found.push(error("postgres-locked", { headline, details }, adviseEnding(lockedBy)));
  }
  if (waitsForReplica) {
    const message = "the synchronous replica does not answer: no write is confirmed";
    const advice = OPERATING_STEPS.startReplica();
    found.push(error("postgres-replica-silent", message, advice));
  }
  return found;
}
