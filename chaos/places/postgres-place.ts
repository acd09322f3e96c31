/**
 * A PostgreSQL server on the loopback address. Each process reaches it through a proxy of its own,
 * which leads to whichever server is the primary.
 */
import { openStore } from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import { ClientLinks } from "../network/links.ts";
import { clientFaults } from "./client-faults.ts";
import { compacted } from "./operator-faults.ts";
import type { Fault, Place } from "./place.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import { postgresFaults } from "./postgres-faults.ts";

/** Starts the server. @throws MissingProgram if there is no PostgreSQL. */
export async function postgresPlace(): Promise<Place> {
  const cluster = await PostgresCluster.start();
  const [settings] = await cluster.primary.sql("show server_version");
  const direct = await cluster.urlThrough(new ClientLinks());
  const own = await openStore(direct);
  const links = new Map<string, ClientLinks>();
  return {
    title: `PostgreSQL ${String(settings?.server_version).split(" ")[0]}`,
    urlFor: (actor) => {
      const link = new ClientLinks();
      links.set(actor, link);
      return cluster.urlThrough(link);
    },
    cutOff: (actor) => {
      const link = links.get(actor);
      link?.hold(true);
      return () => link?.hold(false);
    },
    openDirect: () => openStore(direct),
    hands: [postgresFaults(cluster, own), [...clientFaults(links, 1), compactionOf(own)]],
    leftOut: [],
    maintain: async () => {},
    leases: async () => {
      const rows = await cluster.primary.sql("select id from etask.leases");
      return rows.map(({ id }) => String(id));
    },
    [Symbol.asyncDispose]: async () => {
      await own.close();
      await cluster[Symbol.asyncDispose]();
    },
  };
}

function compactionOf({ upkeep }: Store): Fault {
  if (!upkeep) throw new Error("The store cannot be compacted.");
  return compacted(async (revision) => {
    try {
      await upkeep.compact(revision);
      return true;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return false;
    }
  });
}
