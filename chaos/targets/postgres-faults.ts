import pg from "pg";
import { systemClock } from "../../src/base/time/clock.ts";
import { put } from "../../src/store/part.ts";
import type { PartResult, Store } from "../../src/store/store.ts";
import { damagedKey } from "../record-faults.ts";
import type { Recorder } from "../recorder.ts";
import { insist } from "./operator.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";
import type { Fault } from "./target.ts";

/** Longer than the leases of a run, and than a statement is tried. */
const FOREIGN_MS_MIN = 10_000;
/** How long the primary writes revisions that never reach its replica. */
const UNREPLICATED_MS = [100, 600] as const;
const KILLS_MAX = 5;
const BETWEEN_KILLS_MS = [20, 300] as const;

/**
 * Faults of the server. A round of all four takes less than 40 s, plus the starts of servers.
 * `store` has no faults of its own: the run fails unless it works after each of them.
 */
export function postgresFaults(cluster: PostgresCluster, store: Store): Fault[] {
  return [backendsKilled, serverCrashed, replicaPromoted, foreignTransaction].map((faultOf) =>
    faultOf(cluster, store),
  );
}

function backendsKilled(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "backends killed",
    begin: async ({ chance, recorder }) => {
      const counts: number[] = [];
      // Several times, to meet clients that are finding out what became of their commits.
      for (let left = 1 + chance.below(KILLS_MAX); left > 0; left--) {
        counts.push(await cluster.primary.killBackends());
        await systemClock.sleep(chance.between(...BETWEEN_KILLS_MS));
      }
      return { what: counts.join(", then "), heal: () => requireWorking(store, recorder) };
    },
  };
}

function serverCrashed(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "server crashed",
    begin: async ({ recorder }) => {
      await cluster.primary.crash();
      const heal = async () => {
        await cluster.primary.start();
        await requireWorking(store, recorder);
      };
      return { what: `at revision ${recorder.position}`, heal };
    },
  };
}

/** The replica is synchronous, so whatever it lacks must not have been shown to anybody. */
function replicaPromoted(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "replica promoted",
    begin: async ({ chance, recorder }) => {
      await cluster.addReplica();
      await cluster.disconnectReplica();
      await systemClock.sleep(chance.between(...UNREPLICATED_MS));
      const isSilent = chance.happens(0.5);
      if (isSilent) cluster.silence();
      await cluster.primary.crash();
      const heal = async () => {
        await cluster.promote();
        await requireWorking(store, recorder);
      };
      return { what: isSilent ? "the primary fell silent" : "the primary crashed", heal };
    },
  };
}

/** A transaction of another application, which holds a snapshot and a transaction id. */
function foreignTransaction(cluster: PostgresCluster, store: Store): Fault {
  return {
    kind: "long foreign transaction",
    begin: async ({ recorder }) => {
      const client = new pg.Client(cluster.primary.url);
      client.on("error", () => {});
      await client.connect();
      await client.query("begin isolation level repeatable read");
      const { rows } = await client.query("select pg_current_xact_id() as id");
      const long = systemClock.sleep(FOREIGN_MS_MIN);
      const heal = async () => {
        await long;
        // Before its end, which must not be needed for anything.
        await requireWorking(store, recorder);
        await client.query("commit");
        await client.end();
      };
      return { what: `number ${rows[0].id}, for at least ${FOREIGN_MS_MIN} ms`, heal };
    },
  };
}

/** Resolves when a new commit has reached the recorder's watch. @throws if none does. */
export async function requireWorking(store: Store, recorder: Recorder): Promise<void> {
  const writes = [put(damagedKey("probe/", 0), Buffer.from("1"))];
  const [result] = await insist(() => store.commit([{ guards: [], writes }]));
  const { revision } = result as PartResult;
  await insist(async () => {
    if (recorder.position >= revision) return;
    throw new Error(`No watch shows revision ${revision}.`, { cause: recorder.failure });
  });
}
