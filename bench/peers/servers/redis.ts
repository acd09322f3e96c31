import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { freePort } from "../../../scripts/etcd.mjs";
import { findRedis } from "../../../scripts/redis.mjs";
import { startServer } from "../../../test/support/server-process.ts";
import type { Servers } from "../contender.ts";

const REWRITE_MS_MAX = 60_000;
const POLL_MS = 50;

/** `always`: every write is on disk before it is answered; `none`: nothing is ever on disk. */
export type RedisDurability = "always" | "none";

/** What to do when there is no redis-server; `undefined` when there is. */
export async function missingRedis(): Promise<string | undefined> {
  return findRedis().then(
    () => undefined,
    () => "redis-server is not in PATH; apt-get install redis-server",
  );
}

/** The version of redis-server. */
export async function redisVersion(): Promise<string> {
  const { file, env } = await findRedis();
  const { stdout } = await promisify(execFile)(file, ["--version"], { env });
  return `Redis ${/v=(\S+)/.exec(stdout)?.[1] ?? "of an unknown version"}`;
}

/** Starts a Redis on a free port. */
export async function startRedis(durability: RedisDurability): Promise<Servers> {
  const directory = await mkdtemp(join(tmpdir(), "etask-bench-redis-"));
  const port = await freePort();
  const { file, env } = await findRedis();
  const onDisk = durability === "always";
  const args = [
    ...["--bind", "127.0.0.1", "--port", String(port), "--dir", directory, "--save", ""],
    ...["--appendonly", onDisk ? "yes" : "no", "--appendfsync", "always"],
    ...["--maxmemory-policy", "noeviction", "--daemonize", "no"],
  ];
  const server = await startServer({ file, args, port, directory, spawn: { env } });
  return {
    connection: { host: "127.0.0.1", port },
    pids: [server.pid],
    maintain: () => rewriteEnded(port),
    async [Symbol.asyncDispose]() {
      // Nobody wants its data: it must not save them first.
      await server.stop("SIGKILL");
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Waits for a rewrite of the append-only file, which filling a new server sets off. */
async function rewriteEnded(port: number): Promise<void> {
  const { file, env } = await findRedis();
  const cli = file.replace(/server$/, "cli");
  const args = ["-h", "127.0.0.1", "-p", String(port), "info", "persistence"];
  const signal = AbortSignal.timeout(REWRITE_MS_MAX);
  for (;;) {
    const { stdout } = await promisify(execFile)(cli, args, { signal, env });
    if (!/^aof_rewrite_(in_progress|scheduled):1/m.test(stdout)) return;
    await sleep(POLL_MS, undefined, { signal });
  }
}
