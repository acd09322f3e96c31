/** The worker program of the other queues in bench/memory.ts, with the settings of `peers`. */
import { createRequire } from "node:module";
import { type Connection, WORKFLOWS } from "../peers/contender.ts";
import type { BullMq, Redis } from "../peers/contenders/bullmq.ts";
import type { Graphile } from "../peers/contenders/graphile.ts";
import type { PgBossModule } from "../peers/contenders/pg-boss.ts";
import { SLOTS, serveWorker } from "./protocol.ts";

// This program is compiled into another folder, from which `importPeer` would find nothing.
const requirePeer = createRequire(new URL("../peers/packages/", import.meta.url));

await serveWorker(({ name, connection }, ended) => {
  if (name.startsWith("bullmq")) return startBullMq(connection, ended);
  if (name.startsWith("graphile")) return startGraphile(connection, ended);
  return startPgBoss(connection, ended);
});

async function startBullMq(connection: Connection, ended: () => void): Promise<void> {
  const bull = requirePeer("bullmq") as BullMq;
  const { url } = connection;
  const { Worker } = url ? bull.withBackend(bull.createPostgresBackend) : bull;
  const worker = new Worker(WORKFLOWS, async () => {}, {
    connection: url ? { connectionString: url } : connectRedis(connection),
    concurrency: SLOTS,
  });
  worker.on("completed", ended);
  await worker.waitUntilReady();
}

function connectRedis(connection: Connection): object {
  const ioredis = requirePeer("ioredis") as { readonly Redis: Redis };
  return new ioredis.Redis({ ...connection, maxRetriesPerRequest: null });
}

async function startGraphile({ url, tuned }: Connection, ended: () => void): Promise<void> {
  const { run, Logger } = requirePeer("graphile-worker") as Graphile;
  const worker = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
  await run({
    connectionString: url,
    logger: new Logger(() => () => {}),
    concurrency: SLOTS,
    taskList: { [WORKFLOWS]: ended },
    ...(tuned === true && { preset: { worker } }),
  });
}

async function startPgBoss({ url }: Connection, ended: () => void): Promise<void> {
  const { PgBoss } = requirePeer("pg-boss") as PgBossModule;
  const boss = new PgBoss({ connectionString: url, useListenNotify: true });
  await boss.start();
  const options = {
    batchSize: SLOTS,
    burstWhenBatchFull: true,
    pollingIntervalSeconds: 0.5,
    notifyPollingIntervalSeconds: 0.5,
  };
  await boss.work(WORKFLOWS, options, async (jobs) => jobs.forEach(ended));
}
