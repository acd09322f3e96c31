import pg from "pg";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Store } from "../../src/store/store.ts";
import { insist } from "./operator.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";
import { requireWorking } from "./postgres-faults.ts";
import type { Fault } from "./target.ts";

/** Long enough for a statement to time out or be given up several times. */
const OUTAGE_MS = 10_000;
const LOCKED = ["etask.entries", "etask.durable, etask.leases, etask.log, etask.entries"];

/**
 * Faults of a cluster that has a synchronous replica before and after each of them.
 * `afterFailover` is called as soon as the replica is the primary.
 */
export function managedFaults(
  cluster: PostgresCluster,
  store: Store,
  afterFailover: () => Promise<void>,
): Fault[] {
  return [
    replicaAway(cluster, store),
    tablesLocked(cluster, store),
    failover(cluster, store, afterFailover),
  ];
}

function replicaAway(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "replica away",
    begin: async ({ recorder }) => {
      await cluster.replica.crash();
      const outage = systemClock.sleep(OUTAGE_MS);
      const heal = async () => {
        await outage;
        await cluster.replica.start();
        await requireWorking(store, recorder);
      };
      return { what: `for ${OUTAGE_MS} ms`, heal };
    },
  };
}

/** As a migration or VACUUM FULL does. */
function tablesLocked(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "tables locked",
    begin: async ({ chance, recorder }) => {
      const tables = chance.pick(LOCKED);
      const client = new pg.Client(cluster.primary.url);
      client.on("error", () => {});
      await client.connect();
      // It may be the victim of a deadlock.
      await insist(() => client.query(`rollback; begin; lock table ${tables}`));
      const outage = systemClock.sleep(OUTAGE_MS);
      const heal = async () => {
        await outage;
        await client.end();
        await requireWorking(store, recorder);
      };
      return { what: `${tables}, for ${OUTAGE_MS} ms`, heal };
    },
  };
}

function failover(
  cluster: PostgresCluster,
  store: Store,
  afterFailover: () => Promise<void>,
): Fault {
  return {
    kind: "lagging replica promoted",
    begin: async ({ chance, recorder }) => {
      await cluster.disconnectReplica();
      const outage = systemClock.sleep(OUTAGE_MS);
      const isSilent = chance.happens(0.5);
      const heal = async () => {
        await outage;
        if (isSilent) cluster.silence();
        await cluster.primary.crash();
        await cluster.promote();
        await afterFailover();
        await cluster.addReplica();
        await requireWorking(store, recorder);
      };
      const how = isSilent ? "falls silent" : "crashes";
      return { what: `the primary ${how} after ${OUTAGE_MS} ms`, heal };
    },
  };
}
