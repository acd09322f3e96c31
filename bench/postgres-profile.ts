/**
 * `npm run bench -- postgres-profile [--backlog]`: every statement that PostgreSQL runs for a task
 * of 100 bytes, from its enqueue to its result, with rows, time and WAL. Tasks run one at a time,
 * and the producer is another app than the worker. With `--backlog`, a worker processes a backlog.
 *
 * The indented statements run inside the others. Their times leave out the executor's start-up, and
 * that of `commit` includes the wait for the disk.
 */
import { createApp, defineTask } from "etask";
import { startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";

const INPUT = { payload: "x".repeat(86) };
const SINGLES = 1_000;
const BACKLOG = 30_000;

const { values } = readOptions(import.meta.url, { backlog: { type: "boolean", default: false } });
const job = defineTask({ name: "job", run: (_input: typeof INPUT) => {} });

await using server = await startPostgres({
  shared_preload_libraries: "pg_stat_statements",
  "pg_stat_statements.track": "all",
});
await using working = await createApp({ store: server.url, tasks: [job] });
await using producing = await createApp({ store: server.url, beat: false });
const enqueue = () => producing.tasks.enqueue("job", INPUT);
const backlog = await Promise.all(Array.from({ length: values.backlog ? BACKLOG : 0 }, enqueue));
await server.sql("create extension pg_stat_statements; select pg_stat_statements_reset()");
await working.createWorker({ concurrency: 100 }).start();
if (values.backlog) await backlog.at(-1)?.result();
else for (let n = 0; n < SINGLES; n += 1) await (await enqueue()).result();

const tasks = backlog.length || SINGLES;
const statements =
  await server.sql(`select calls, rows, total_exec_time * 1000 as micros, wal_bytes,
    case when toplevel then '' else '  ' end || regexp_replace(query, '\\s+', ' ', 'g') as text
  from pg_stat_statements where calls >= 25 order by toplevel desc, total_exec_time desc`);
console.log("For one task:\n    calls     rows       µs    WAL B  statement");
for (const { text, ...sums } of statements) {
  const cells = Object.values(sums).map((sum) => (Number(sum) / tasks).toFixed(2).padStart(9));
  console.log(`${cells.join("")}  ${String(text).slice(0, 80)}`);
}
