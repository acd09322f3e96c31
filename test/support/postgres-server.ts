import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { chown, mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { freePort } from "../../scripts/etcd.mjs";
import { findPostgres, type PostgresVersion } from "../../scripts/postgres.mjs";
import { ROOT } from "../../scripts/setup.mjs";
import { HANG_MS } from "./hang.ts";
import { type ServerProcess, startServer } from "./server-process.ts";

/** The superuser, who needs no password. All other roles do. */
const ADMIN = "admin";
const ACCESS = `host all ${ADMIN} 127.0.0.1/32 trust
host replication ${ADMIN} 127.0.0.1/32 trust
host all all 127.0.0.1/32 scram-sha-256
`;

/** Settings of PostgreSQL or PgBouncer, by name. */
export type Settings = Readonly<Record<string, string | number>>;

/** A PostgreSQL server of our own on the loopback address, with a new cluster. */
export class PostgresServer implements AsyncDisposable {
  readonly directory: string;
  readonly version: PostgresVersion;
  port: number;
  #settings: Settings;
  #process: ServerProcess | undefined;

  constructor(directory: string, port: number, settings: Settings, version: PostgresVersion) {
    this.version = version;
    this.directory = directory;
    this.port = port;
    this.#settings = settings;
  }

  get url(): string {
    return `postgres://${ADMIN}@127.0.0.1:${this.port}/postgres`;
  }

  get data(): string {
    return join(this.directory, "data");
  }

  get pid(): number {
    return this.#process?.pid ?? 0;
  }

  /** Starts it, also again; `settings` are added to the earlier ones. */
  async start(settings: Settings = {}): Promise<void> {
    this.#settings = { ...this.#settings, ...settings };
    const { file, options } = findPostgres("postgres", this.version);
    const given = Object.entries(this.#settings).flatMap(([name, to]) => ["-c", `${name}=${to}`]);
    const status = () => readFile(join(this.data, "postmaster.pid"), "utf8").catch(() => "");
    // That of a server which was killed says "ready", too.
    await rm(join(this.data, "postmaster.pid"), { force: true });
    this.#process = await startServer({
      file,
      args: ["-D", this.data, "-p", String(this.port), "-k", "", "-h", "127.0.0.1", ...given],
      port: this.port,
      directory: this.directory,
      spawn: options,
      isReady: async () => /\n(ready|standby) *\n$/.test(await status()),
    });
  }

  /** Ends it without a checkpoint, as a crash does: what was not written to the WAL is lost. */
  async crash(): Promise<void> {
    await this.#process?.stop("SIGQUIT");
    this.#process = undefined;
  }

  /** Ends it cleanly, as `pg_ctl stop` does: replicas receive all that was written. */
  async shutDown(): Promise<void> {
    await this.#process?.stop("SIGINT");
    this.#process = undefined;
  }

  /** Runs statements as the superuser; returns the rows of the last one. */
  async sql(text: string, database = "postgres"): Promise<Record<string, unknown>[]> {
    const client = new pg.Client({ host: "127.0.0.1", port: this.port, user: ADMIN, database });
    client.on("error", () => {});
    await client.connect();
    try {
      return [await client.query(text)].flat().at(-1)?.rows ?? [];
    } finally {
      await client.end();
    }
  }

  /** Ends the connections of all clients, as an administrator or a proxy may. */
  async killBackends(): Promise<number> {
    const killed = await this.sql(`select pg_terminate_backend(pid) from pg_stat_activity
      where backend_type = 'client backend' and pid <> pg_backend_pid()`);
    return killed.length;
  }

  /** Runs one of PostgreSQL's clients against it; returns the output. */
  run(program: string, ...args: readonly string[]): Promise<string> {
    const server = ["-h", "127.0.0.1", "-p", String(this.port), "-U", ADMIN];
    return runProgram(program, this, [...server, ...args]);
  }

  /** A copy of its files that has not been started. With `follows`, it is a streaming replica. */
  async copy({ follows = false } = {}): Promise<PostgresServer> {
    const copy = new PostgresServer(
      await ownDirectory(),
      await freePort(),
      this.#settings,
      this.version,
    );
    const flags = ["--checkpoint=fast", "--no-sync", ...(follows ? ["--write-recovery-conf"] : [])];
    await this.run("pg_basebackup", "-D", copy.data, ...flags);
    return copy;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.crash();
    await rm(this.directory, { recursive: true, force: true });
  }
}

/** @throws MissingProgram if there is no PostgreSQL. */
export async function startPostgres(
  settings: Settings = {},
  version: PostgresVersion = 15,
): Promise<PostgresServer> {
  findPostgres("postgres", version);
  const server = new PostgresServer(await ownDirectory(), await freePort(), settings, version);
  await createCluster(server);
  await writeFile(join(server.data, "pg_hba.conf"), ACCESS);
  await server.start();
  return server;
}

/**
 * Runs `initdb` once for each installation, and copies the result after that, which is much
 * faster. So the clusters of one version have the same system identifier.
 */
async function createCluster(server: PostgresServer): Promise<void> {
  const { file, options } = findPostgres("initdb", server.version);
  const flags = ["-U", ADMIN, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"];
  const inputs = JSON.stringify([file, statSync(file).mtimeMs, options, flags]);
  const template = join(ROOT, ".cache/initdb", createHash("sha1").update(inputs).digest("hex"));
  if (existsSync(template)) return copyFolder(template, server.data);
  await runProgram("initdb", server, ["-D", server.data, ...flags]);
  const draft = `${template}.${server.port}`;
  await mkdir(dirname(template), { recursive: true });
  await copyFolder(server.data, draft);
  // Fails if another test was first.
  await rename(draft, template).catch(() => rm(draft, { recursive: true }));
}

/** Keeps the owner, unlike Node's `cp`. */
async function copyFolder(from: string, to: string): Promise<void> {
  await promisify(execFile)("cp", ["-a", from, to]);
}

/**
 * PgBouncer in transaction mode before all databases of `server`, with fewer connections than it
 * has clients. It asks the server for the passwords of roles that are not in `passwords`.
 */
export async function startPgBouncer(
  server: Pick<PostgresServer, "port">,
  given: Settings = {},
  passwords: Readonly<Record<string, string>> = {},
): Promise<
  AsyncDisposable & { readonly url: string; readonly port: number; readonly pid: number }
> {
  const { file, options } = findPostgres("pgbouncer");
  const [directory, port] = [await ownDirectory(), await freePort()];
  const [settings, users] = [join(directory, "pgbouncer.ini"), join(directory, "users")];
  const access = join(directory, "hba.conf");
  const roles = Object.entries({ [ADMIN]: "", ...passwords });
  await writeFile(users, roles.map(([role, password]) => `"${role}" "${password}"\n`).join(""));
  await writeFile(access, ACCESS);
  const all = {
    listen_addr: "127.0.0.1",
    listen_port: port,
    unix_socket_dir: "",
    auth_type: "hba",
    auth_hba_file: access,
    auth_file: users,
    auth_user: ADMIN,
    admin_users: ADMIN,
    pool_mode: "transaction",
    default_pool_size: 4,
    ...given,
  };
  const lines = [
    ...["[databases]", `* = host=127.0.0.1 port=${server.port}`, "[pgbouncer]"],
    ...Object.entries(all).map(([name, value]) => `${name} = ${value}`),
  ];
  await writeFile(settings, `${lines.join("\n")}\n`);
  const running = await startServer({ file, args: [settings], port, directory, spawn: options });
  return {
    url: `postgres://${ADMIN}@127.0.0.1:${port}/postgres`,
    port,
    pid: running.pid,
    async [Symbol.asyncDispose]() {
      await running.stop("SIGKILL");
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Gives a file to the user that the servers run as. */
export async function handOver(path: string): Promise<void> {
  const { uid, gid } = findPostgres().options;
  if (uid !== undefined && gid !== undefined) await chown(path, uid, gid);
}

async function ownDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "etask-postgres-"));
  await handOver(directory);
  return directory;
}

async function runProgram(
  name: string,
  server: PostgresServer,
  args: readonly string[],
): Promise<string> {
  const { file, options } = findPostgres(name, server.version);
  const cwd = server.directory;
  const { stdout } = await promisify(execFile)(file, args, { ...options, cwd, timeout: HANG_MS });
  return stdout;
}
