/**
 * `npm run bench -- sql-views [--tasks 1000000]`: queries of `etask.tasks` on a PostgreSQL with
 * default settings. One task really runs, and SQL copies its records; every tenth copy is pending.
 */
import { createApp, defineTask } from "etask";
import { connect } from "../test/stores/postgres/support.ts";
import { startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";

const { number } = readOptions(import.meta.url, { tasks: { type: "string", default: "1000000" } });
const count = number("tasks", 10, 10_000_000);
await using server = await startPostgres();
{
  const job = defineTask({ name: "job", run: (text: string) => text.length });
  await using app = await createApp({ store: server.url, tasks: [job], logger: false });
  await app.createWorker().start();
  await (await job.delay("x".repeat(100), { id: "model" })).result();
}
await using client = await connect(server.url);
await client.query(`insert into etask.entries
  select convert_to('task/' || lpad(n::text, 26, '0'), 'UTF8') || substr(key, 11), value,
    created, modified, version
  from generate_series(2, ${count}) n, etask.entries
  where key = 'task/model#spec' or key = 'task/model#state' and n % 10 > 0 order by 1`);
await client.query("vacuum analyze etask.entries");

async function measure(sql: string, note = ""): Promise<void> {
  const startedAt = performance.now();
  const { rowCount } = await client.query(sql);
  console.log(`${(performance.now() - startedAt).toFixed(1)} ms, ${rowCount} rows: ${sql}${note}`);
}

await measure("select * from etask.task('model')");
await measure("select * from etask.task_steps('model')");
await measure("select state, count(*) from etask.tasks group by state");
await measure("select * from etask.tasks where id = 'model'");
await client.query(`create index on etask.entries
  (split_part(encode(substr(key, 6), 'escape'), '#', 1)) where key like '%#spec'`);
await measure("select * from etask.tasks where id = 'model'", ", with the optional index");
