/**
 * PostgreSQL as a provider runs it: with a synchronous replica, and with roles that have timeouts
 * and are no superusers. Version 18 if it is installed.
 */
import { findPostgres, type PostgresVersion } from "../../scripts/postgres.mjs";
import { openStore } from "../../src/store/open-store.ts";
import type { Role } from "../actors/program.ts";
import { ClientLinks } from "../network/links.ts";
import { chaosFindingText } from "../oracle/finding.ts";
import type { Row } from "../oracle/judge.ts";
import { ConfirmationCheck } from "./confirmation-check.ts";
import { ConnectionCheck } from "./connection-check.ts";
import { managedFaults } from "./managed-faults.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import type { Target } from "./target.ts";

const PASSWORD = "secret";
/**
 * The statements of `hasty` time out during each fault. Those of `patient` stay on the server
 * after a process has given them up.
 */
const ROLES = `
  create role patient login password '${PASSWORD}';
  grant create on database postgres to patient;
  alter role patient set statement_timeout = '30s';
  create role hasty login password '${PASSWORD}' in role patient;
  alter role hasty set statement_timeout = '2s';
  alter role hasty set lock_timeout = '1s';
  alter role hasty set idle_in_transaction_session_timeout = '1s';
  alter role hasty set idle_session_timeout = '3s'`;
const ROLES_18 = `${ROLES}; alter role hasty set transaction_timeout = '4s'`;
/** The documented default of the URL parameter `connections`. */
const CONNECTIONS = 8;
const LEASE_CONNECTIONS = 2;

/** Starts both servers. @throws MissingProgram if there is no PostgreSQL. */
export async function managedTarget(): Promise<Target> {
  const cluster = await PostgresCluster.start(newestVersion());
  await cluster.primary.sql(cluster.primary.version === 18 ? ROLES_18 : ROLES);
  await cluster.addReplica();
  const direct = await urlOf(cluster, "patient");
  const own = await openStore(direct);
  const bounds = new Map<string, number>();
  const checks = await startChecks(cluster, bounds);
  return {
    title: `${await cluster.title()} with a synchronous replica and role timeouts`,
    urlFor: (actor, role) => {
      const user = bounds.size % 2 === 0 ? "patient" : "hasty";
      bounds.set(actor, CONNECTIONS + (holdsLeases(role) ? LEASE_CONNECTIONS : 0));
      return urlOf(cluster, user, { application_name: actor });
    },
    openDirect: () => openStore(direct),
    injectors: [managedFaults(cluster, own, checks.requireNothingLost)],
    leftOut: [],
    maintain: async () => {},
    leases: () => cluster.leases(),
    check: checks.rows,
    [Symbol.asyncDispose]: async () => {
      await checks.stop();
      await own.close();
      await cluster[Symbol.asyncDispose]();
    },
  };
}

async function startChecks(cluster: PostgresCluster, bounds: ReadonlyMap<string, number>) {
  const ownerUrl = await urlOf(cluster, "patient", { schema: "orders" });
  await (await openStore(ownerUrl)).close();
  const confirmations = new ConfirmationCheck(ownerUrl);
  const connections = new ConnectionCheck((life) => bounds.get(life.replace(/\.\d+$/, "")));
  const ending = new AbortController();
  const running = Promise.all([
    confirmations.produce(await urlOf(cluster, "hasty", { schema: "orders" }), ending.signal),
    connections.follow(cluster, ending.signal),
  ]);
  return {
    rows: async (): Promise<Row[]> => [connections.row(), await confirmations.row()],
    /** Ends the run at once, because no process goes on in a store that has lost revisions. */
    async requireNothingLost() {
      const { findings } = await confirmations.row();
      if (findings.length === 0) return;
      const all = [...findings, ...connections.row().findings];
      throw new Error([`${all.length} findings:`, ...all.map(chaosFindingText)].join("\n  "));
    },
    async stop() {
      ending.abort();
      await running;
    },
  };
}

/** A producer holds a lease because it also takes tasks manually. */
function holdsLeases({ kind }: Role): boolean {
  return kind === "worker" || kind === "agent" || kind === "producer";
}

async function urlOf(
  cluster: PostgresCluster,
  user: "patient" | "hasty",
  parameters: Record<string, string> = {},
): Promise<string> {
  const url = new URL(await cluster.urlThrough(new ClientLinks()));
  url.username = user;
  url.password = PASSWORD;
  url.search = String(new URLSearchParams(parameters));
  return url.href;
}

function newestVersion(): PostgresVersion {
  try {
    findPostgres("postgres", 18);
    return 18;
  } catch {
    return 15;
  }
}
