import { execFile } from "node:child_process";
import { chown, link, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { freePort } from "../../../scripts/etcd.mjs";
import {
  findProgram,
  startServer,
  type User,
  unprivileged,
  versionsIn,
} from "../../../test/support/server-process.ts";
import type { Servers } from "../contender.ts";
import { countPerTask } from "./postgres-counts.ts";

const run = promisify(execFile);

const WAL_FILE_BYTES = 16 * 1024 ** 2;
/** As many as `min_wal_size` keeps. */
const WAL_FILES = 64;
/** For a cluster that starts beside another one. Such runs write little. */
const OWN_WAL_FILES = 24;
const SPARE_WAL = "spare-wal";
const MAINTAIN_MS_MAX = 60_000;

/**
 * What a careful operator sets on a machine with some memory: everything durable, checkpoints rare
 * and spread, memory for the working set. All else is PostgreSQL's default.
 */
export const POSTGRES_SETTINGS: Readonly<Record<string, string>> = {
  fsync: "on",
  synchronous_commit: "on",
  full_page_writes: "on",
  shared_buffers: "1GB",
  effective_cache_size: "3GB",
  work_mem: "16MB",
  maintenance_work_mem: "256MB",
  max_wal_size: "4GB",
  min_wal_size: "1GB",
  checkpoint_timeout: "15min",
  checkpoint_completion_target: "0.9",
  wal_compression: "on",
  random_page_cost: "1.1",
  effective_io_concurrency: "200",
  max_connections: "200",
  // Idle until statements are counted.
  shared_preload_libraries: "pg_stat_statements",
  "pg_stat_statements.track": "none",
  compute_query_id: "off",
};

/** What to do when there is no PostgreSQL; `undefined` when there is. */
export async function missingPostgres(): Promise<string | undefined> {
  for (const name of ["postgres", "initdb", "psql"]) {
    if (!(await programOf(name))) return `${name} is not installed; apt-get install postgresql`;
  }
  return undefined;
}

/** The version of PostgreSQL. */
export async function postgresVersion(): Promise<string> {
  const { stdout } = await run((await programOf("postgres")) ?? "postgres", ["--version"]);
  return `PostgreSQL ${/\) (\S+)/.exec(stdout)?.[1] ?? "of an unknown version"}`;
}

/** Debian keeps the programs of each version in a folder of its own, out of PATH. */
async function programOf(name: string): Promise<string | undefined> {
  const versions = await versionsIn("/usr/lib/postgresql");
  return findProgram(
    name,
    versions.map((folder) => join(folder, "bin")),
  );
}

let template: Promise<string> | undefined;
/** A running cluster writes to the template's spare WAL files. */
let spareWalInUse = false;

/** Starts a PostgreSQL with a new cluster on a free port; `args` go to the server. */
export async function startPostgres(args: readonly string[] = []): Promise<Servers> {
  const user = await unprivileged("postgres", "nobody");
  template ??= makeTemplate(user);
  const directory = await ownDirectory(user);
  const data = join(directory, "data");
  await run("cp", ["-a", await template, data]);
  const usesSpareWal = !spareWalInUse;
  spareWalInUse = true;
  if (usesSpareWal) await linkSpareWal(await template, data);
  else await writeWalFiles(data, join(data, "pg_wal"), OWN_WAL_FILES, user);
  const port = await freePort();
  const server = await startServer({
    file: (await programOf("postgres")) ?? "postgres",
    args: ["-D", data, "-p", String(port), "-k", directory, "-h", "127.0.0.1", ...args],
    port,
    directory,
    spawn: user,
    // The last line of this file says so, as pg_ctl knows it.
    isReady: async () => /\nready *\n$/.test(await readFile(join(data, "postmaster.pid"), "utf8")),
  });
  const url = `postgres://bench@127.0.0.1:${port}/postgres`;
  const sql = async (...statements: readonly string[]) => {
    const args = ["-X", ...statements.flatMap((text) => ["-c", text]), url];
    await run((await programOf("psql")) ?? "psql", args, { timeout: MAINTAIN_MS_MAX });
  };
  return {
    connection: { url },
    pids: [server.pid],
    // Autovacuum would do this within a minute, but a scenario is over in seconds. Without
    // statistics the planner can choose a plan for fetching jobs that is several times slower.
    maintain: () => sql("VACUUM (ANALYZE)"),
    count: (action) => countPerTask(url, action),
    delayFlushes: (ms) =>
      sql(
        `ALTER SYSTEM SET commit_delay = ${ms * 1_000}`,
        "ALTER SYSTEM SET commit_siblings = 0",
        "SELECT pg_reload_conf()",
      ),
    async [Symbol.asyncDispose]() {
      // Immediate shutdown: nobody wants its data.
      await server.stop("SIGQUIT");
      if (usesSpareWal) spareWalInUse = false;
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Removes what was made once for all clusters. */
export async function clearPostgres(): Promise<void> {
  const made = await template?.catch(() => undefined);
  template = undefined;
  if (made !== undefined) await rm(join(made, ".."), { recursive: true, force: true });
}

/** A cluster that was initialized and never started; the others are copies of it. */
async function makeTemplate(user: User | undefined): Promise<string> {
  const directory = await ownDirectory(user);
  const data = join(directory, "data");
  const initdb = (await programOf("initdb")) ?? "initdb";
  const args = ["-D", data, "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale=C"];
  await run(initdb, args, { ...user, cwd: directory, timeout: 120_000 });
  const settings = Object.entries(POSTGRES_SETTINGS).map(([name, value]) => `${name} = '${value}'`);
  await writeFile(join(data, "postgresql.auto.conf"), `${settings.join("\n")}\n`);
  const spare = join(directory, SPARE_WAL);
  await mkdir(spare);
  await writeWalFiles(data, spare, WAL_FILES, user);
  return data;
}

/**
 * A server that has run for a while reuses its WAL files, while a new one must create each and fill
 * it with zeros as commits wait. So this writes the files that follow the cluster's first one.
 */
async function writeWalFiles(
  data: string,
  folder: string,
  count: number,
  user: User | undefined,
): Promise<void> {
  const names = await readdir(join(data, "pg_wal"));
  const first = BigInt(`0x${names.find((name) => /^[0-9A-F]{24}$/.test(name))}`);
  const zeros = Buffer.alloc(WAL_FILE_BYTES);
  for (let next = first + 1n; next <= first + BigInt(count); next += 1n) {
    const file = join(folder, next.toString(16).toUpperCase().padStart(24, "0"));
    await writeFile(file, zeros, { mode: 0o600 });
    if (user) await chown(file, user.uid, user.gid);
  }
}

/** Clusters can use these files one after the other, because none recovers from its WAL. */
async function linkSpareWal(template: string, data: string): Promise<void> {
  const spare = join(template, "..", SPARE_WAL);
  for (const name of await readdir(spare)) {
    await link(join(spare, name), join(data, "pg_wal", name));
  }
}

async function ownDirectory(user: User | undefined): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "etask-bench-pg-"));
  if (user) await chown(directory, user.uid, user.gid);
  return directory;
}
