/**
 * `npm run bench -- postgres-footprint [--minutes 60] [--rate 200]`: what etask takes of a
 * PostgreSQL with default settings. First the connections and statements of an idle worker, with
 * and without the leading Beat. Then the size of the tables, every five minutes, under a steady
 * load of tasks that are kept for a minute; every other one is enqueued in a transaction.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";
import { type PostgresServer, startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";
import { Transactions } from "./peers/contenders/transactions.ts";

const SETTLE_MS = 10_000;
const IDLE_MS = 60_000;
const BATCH_MS = 100;
const SAMPLE_MINUTES = 5;

const { number } = readOptions(import.meta.url, {
  minutes: { type: "string", default: "60" },
  rate: { type: "string", default: "200" },
});
let ended = 0;
const job = defineTask({
  name: "job",
  retention: "1m",
  run: (_input: { readonly payload: string }) => {
    ended += 1;
  },
});

async function measureIdle(server: PostgresServer, beat: boolean): Promise<void> {
  await using app = await createApp({ store: server.url, tasks: [job], beat });
  await app.createWorker().start();
  await sleep(SETTLE_MS);
  await server.sql("select pg_stat_statements_reset()");
  await sleep(IDLE_MS);
  const [row] = await server.sql(`select
    (select sum(calls) from pg_stat_statements where query like '%"etask".%') as statements,
    (select count(*) from pg_stat_activity where application_name = 'etask') as connections`);
  const rate = ((Number(row?.statements) * 1_000) / IDLE_MS).toFixed(1);
  const who = beat ? "a worker with the leading Beat" : "a worker without it";
  console.log(`Idle, ${who}: ${row?.connections} connections, ${rate} statements a second`);
}

async function measureTables(server: PostgresServer, minutes: number, rate: number): Promise<void> {
  await using app = await createApp({ store: server.url, tasks: [job] });
  await app.createWorker({ concurrency: 100 }).start();
  const transactions = new Transactions(server.url);
  const inputs = Array(Math.ceil((rate * BATCH_MS) / 2_000)).fill({ payload: "x".repeat(86) });
  const startedAt = performance.now();
  for (let batch = 1; batch * BATCH_MS <= minutes * 60_000; batch += 1) {
    await job.delayMany(inputs);
    await transactions.around((tx) => job.delayMany(inputs, { tx }));
    await sleep(Math.max(0, startedAt + batch * BATCH_MS - performance.now()));
    if ((batch * BATCH_MS) % (SAMPLE_MINUTES * 60_000) !== 0) continue;
    const tables = await server.sql(`select relname, pg_total_relation_size(oid) / 1e6 as mb
      from pg_class where relnamespace = 'etask'::regnamespace and relkind = 'r' order by 1`);
    const sizes = tables.map(({ relname, mb }) => `${relname} ${Number(mb).toFixed(1)}`);
    console.log(`${(batch * BATCH_MS) / 60_000} min, ${ended} tasks, MB: ${sizes.join(", ")}`);
  }
  await transactions.close();
}

await using server = await startPostgres({ shared_preload_libraries: "pg_stat_statements" });
await server.sql("create extension pg_stat_statements");
await measureIdle(server, true);
await measureIdle(server, false);
await measureTables(server, number("minutes", 0, 1_440), number("rate", 20, 10_000));
