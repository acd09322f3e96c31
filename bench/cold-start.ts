/**
 * `npm run bench -- cold-start [--rounds 15] [--other FOLDER]`: the time from the start of a new
 * process to its first confirmed enqueue, compared with pg-boss, graphile-worker and an empty
 * process. The stores are in use already, so no schema is installed.
 *
 * `--other` adds the etask package in that folder, such as a checkout of another commit.
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { ROOT } from "../scripts/setup.mjs";
import { startEtcd } from "../test/support/etcd-server.ts";
import { startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";
import { spreadOf } from "./peers/figures.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";

const etask = (name: string) => `import { createApp, declareTask } from "${name}";
  const job = declareTask({ name: "job" });
  createApp({ store: url, tasks: [job] });
  await job.delay(input);`;

const pgBoss = (options: string) => `import { PgBoss } from "pg-boss";
  const boss = new PgBoss({ connectionString: url, ${options} });
  await boss.start();
  if (isFirst) await boss.createQueue("job");
  await boss.send("job", input);`;

const GRAPHILE = `import { addJobAdhoc, runMigrations } from "graphile-worker";
  if (isFirst) await runMigrations({ connectionString: url });
  await addJobAdhoc({ connectionString: url }, "job", input);`;

/** A producer in plain JavaScript. It reports the machine's clock, and its own CPU time. */
const programOf = (text: string) => `const [url, isFirst] = process.argv.slice(2);
  const input = { payload: "x".repeat(86) };
  ${text}
  const [at, { user, system }] = [process.hrtime.bigint(), process.cpuUsage()];
  process.stdout.write(at + " " + (user + system), () => process.exit());`;

const options = readOptions(import.meta.url, {
  rounds: { type: "string", default: "15" },
  other: { type: "string" },
});
const rounds = options.number("rounds", 1, 1_000);
const { other } = options.values;
await ensurePeers();
await using postgres = await startPostgres();
await using etcd = await startEtcd();
const project = await mkdtemp(join(tmpdir(), "etask-cold-start-"));
await using _project = { [Symbol.asyncDispose]: () => rm(project, { recursive: true }) };

const producer = (name: string, text: string, url = postgres.url) => ({
  name,
  text,
  url,
  file: join(project, `${name.replace(/\W+/g, "-")}.mjs`),
  runs: [] as Run[],
});
const base = producer("pg-boss", pgBoss(""));
const producers = [
  producer("etask on PostgreSQL", etask("etask")),
  ...(other ? [producer("the other etask", etask("other"), `${postgres.url}?schema=other`)] : []),
  base,
  producer("pg-boss, only sending", pgBoss("supervise: false, schedule: false, migrate: false")),
  producer("graphile-worker", GRAPHILE),
  producer("etask on etcd", etask("etask"), etcd.url),
  producer("etask embedded", etask("etask"), `embedded:${join(project, "store")}`),
  producer("empty process", "", ""),
];

await linkPackages();
for (const { file, text, url } of producers) {
  await writeFile(file, programOf(text));
  await run(file, url, "first");
}
for (let round = 0; round < rounds; round += 1) {
  for (const { file, url, runs } of round % 2 ? producers.toReversed() : producers) {
    runs.push(await run(file, url));
  }
}

console.log(`Node ${process.version}, medians of ${rounds} new processes\n`);
console.log("| producer | first enqueue [ms] | min–max | ÷ pg-boss | CPU [ms] | round trips |");
console.log("|---|--:|--:|--:|--:|--:|");
for (const { name, file, url, runs } of producers) {
  const { median, min, max } = spread(runs, "ms");
  const cells = [
    median.toFixed(0),
    `${min.toFixed(0)}–${max.toFixed(0)}`,
    (median / spread(base.runs, "ms").median).toFixed(2),
    spread(runs, "cpuMs").median.toFixed(0),
    url.startsWith("postgres:") ? await roundTrips(file, url) : "",
  ];
  console.log(`| ${name} | ${cells.join(" | ")} |`);
}

interface Run {
  readonly ms: number;
  readonly cpuMs: number;
}

async function run(...args: string[]): Promise<Run> {
  const start = process.hrtime.bigint();
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
  const [at = "", micros] = stdout.split("\n").at(-1)?.split(" ") ?? [];
  return { ms: Number(BigInt(at) - start) / 1e6, cpuMs: Number(micros) / 1_000 };
}

function spread(runs: readonly Run[], figure: keyof Run) {
  return spreadOf(runs.map((each) => each[figure])) ?? { median: 0, min: 0, max: 0 };
}

async function linkPackages(): Promise<void> {
  const peers = join(ROOT, "bench/peers/packages/node_modules");
  const packages = {
    etask: ROOT,
    "pg-boss": join(peers, "pg-boss"),
    "graphile-worker": join(peers, "graphile-worker"),
    ...(other && { other: resolve(other) }),
  };
  await mkdir(join(project, "node_modules"));
  for (const [name, folder] of Object.entries(packages)) {
    await symlink(folder, join(project, "node_modules", name), "junction");
  }
}

/** How often the server answers one more run, which is not timed. Logging in counts as one. */
async function roundTrips(file: string, url: string): Promise<number> {
  let count = 0;
  const proxy = createServer((client) => {
    const server = connect(postgres.port, "127.0.0.1");
    let isAsked = false;
    client.on("data", () => {
      isAsked = true;
    });
    server.on("data", () => {
      if (isAsked) count += 1;
      isAsked = false;
    });
    client.on("error", () => server.destroy()).pipe(server);
    server.on("error", () => client.destroy()).pipe(client);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const { port } = proxy.address() as AddressInfo;
  await run(file, url.replace(`:${postgres.port}/`, `:${port}/`)).finally(() => proxy.close());
  return count;
}
