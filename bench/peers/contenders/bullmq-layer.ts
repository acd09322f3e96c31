import { createApp } from "etask";
import * as layer from "etask/bullmq";
import { type Client, CONCURRENCY, type Connection, type Contender } from "../contender.ts";
import { nodeProgram } from "../node-program.ts";
import { missingPostgres, postgresVersion, startPostgres } from "../servers/postgres.ts";
import { type BullMq, clientOf } from "./bullmq.ts";
import { etaskVersion } from "./etask.ts";

/** The scenarios that need flows, limits or transactions, or that repeat the figures of a store. */
const OMITTED = [
  ...["fan-out", "chains", "diamonds", "steps", "transactional-steps", "slow-transactions"],
  ...["idle-limits", "biting-limits", "long-line", "backlog", "delayed"],
];

/** BullMQ's client with the classes of `etask/bullmq`. */
export const bullMqLayer: Contender = {
  name: "bullmq-layer",
  title: "etask/bullmq, PostgreSQL",
  configuration: "BullMQ's program with the classes of etask/bullmq; createApp with its defaults.",
  program: nodeProgram("bullmq-layer"),
  concurrency: CONCURRENCY,
  cannot: Object.fromEntries(OMITTED.map((name) => [name, "measured with etask's own API"])),
  missing: missingPostgres,
  versions: async () => [await etaskVersion(), await postgresVersion()],
  start: startPostgres,
};

/** The client of `program.ts`. */
export async function open(connection: Connection): Promise<Client> {
  const app = await createApp({ store: String(connection.url), tasks: [] });
  layer.useApp(app);
  return clientOf({
    bull: layer as unknown as BullMq,
    connect: () => undefined,
    disconnect: () => app.close(),
  });
}
