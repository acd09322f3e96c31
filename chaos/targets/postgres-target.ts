/**
 * A PostgreSQL server on the loopback address. Each process reaches it through a proxy of its own,
 * which leads to whichever server is the primary.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { openStore } from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import { ClientLinks } from "../network/links.ts";
import { clientFaults } from "./client-faults.ts";
import { compacted } from "./operator-faults.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import { postgresFaults } from "./postgres-faults.ts";
import type { Fault, Target } from "./target.ts";

/**
 * Starts the server. The version of the `older` program creates the schema, so that the current
 * one has to upgrade it.
 *
 * @throws MissingProgram if there is no PostgreSQL.
 */
export async function postgresTarget(older?: URL): Promise<Target> {
  const cluster = await PostgresCluster.start();
  if (older) await createSchemaWith(older, cluster.primary.url);
  const direct = await cluster.urlThrough(new ClientLinks());
  const own = await openStore(direct);
  const links = new Map<string, ClientLinks>();
  return {
    title: await cluster.title(),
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
    injectors: [postgresFaults(cluster, own), [...clientFaults(links, 1), compactionOf(own)]],
    leftOut: [],
    maintain: async () => {},
    leases: () => cluster.leases(),
    [Symbol.asyncDispose]: async () => {
      await own.close();
      await cluster[Symbol.asyncDispose]();
    },
  };
}

async function createSchemaWith(program: URL, store: string): Promise<void> {
  const module = new URL("../../src/store/open-store.js", program);
  const script = `const { openStore } = await import(${JSON.stringify(module)});
    await (await openStore(${JSON.stringify(store)})).close();`;
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", script]);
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
