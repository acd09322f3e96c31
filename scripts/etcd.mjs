// Finds an etcd server for the tests, and installs one without root if possible.
//
// As a program (`npm run etcd`, `npm run etcd 3.4`, `npm run etcd -- --port 2479`): starts a
// temporary server, prints how to use it, and removes everything when interrupted. package.json
// uses `exec`, because a shell in between would die of a signal and leave the server behind.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createWriteStream, existsSync } from "node:fs";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";
import { fromDebian, hasPackages, keep, MissingProgram, reasonOf } from "./debian.mjs";
import { isMain, Refusal, runMain, say } from "./setup.mjs";

/** @typedef {"3.4" | "3.5" | "next"} EtcdLine */
/** @typedef {{ etcd: string, etcdctl: string, version: string }} EtcdPrograms */

const run = promisify(execFile);
const CACHE = fileURLToPath(new URL("../.cache/etcd", import.meta.url));

/** The Debian releases with packages of each line, preferred ones first. */
const RELEASES = { 3.4: ["bookworm"], 3.5: ["trixie", "forky", "sid"], next: ["forky", "sid"] };
/** The lowest version for `next`: the first in which only root may compact. */
const NEXT = [3, 5, 28];
/** etcd's default port, which the documentation's examples use. */
const USUAL_PORT = 2379;
/** Log lines that are shown if the server ends unexpectedly. */
const LINES_SHOWN = 5;

/**
 * The programs of a release line of etcd, or of the `next` one, which restricts users more. They
 * come from the environment, from `.cache/etcd/`, from PATH, or are newly installed into
 * `.cache/etcd/` from Debian's packages. On other systems a newer one in PATH may stand in for 3.5.
 *
 * @param {EtcdLine} line
 * @throws Error saying what to do when there is none; MissingProgram where that is no fault.
 */
export async function findEtcd(line) {
  if (RELEASES[line] === undefined)
    throw new Error(`No etcd line ${line}: ask for 3.4, 3.5 or next.`);
  return (
    (await fromEnvironment(line)) ??
    (await fromCache(line)) ??
    (await fromPath(line)) ??
    (hasPackages() ? await install(line) : await standIn(line))
  );
}

/**
 * The environment variable with the path of a line's server, or with `none` to do without.
 * @param {EtcdLine} line
 */
export function variable(line) {
  return `ETASK_ETCD_${line.replace(".", "").toUpperCase()}`;
}

/**
 * @param {EtcdLine} line
 * @param {string | undefined} version
 * @returns {version is string}
 */
function isOf(line, version) {
  if (version === undefined) return false;
  if (line !== "next") return version.startsWith(`${line}.`);
  const numbers = version.split(".").map((part) => Number.parseInt(part, 10));
  const differs = NEXT.findIndex((least, index) => numbers[index] !== least);
  return differs === -1 || Number(numbers[differs]) > Number(NEXT[differs]);
}

/**
 * The folder for a version. `next` has one of its own, so that it does not replace 3.5.
 * @param {EtcdLine} line
 * @param {string} version
 */
function folderOf(line, version) {
  return join(CACHE, line === "next" ? `next-${version}` : version);
}

/** @param {EtcdLine} line */
async function fromEnvironment(line) {
  const etcd = process.env[variable(line)];
  if (!etcd) return undefined;
  if (etcd === "none") throw missing(line);
  const version = await versionOf(etcd);
  if (isOf(line, version)) return programs(etcd, version);
  const wanted = line === "next" ? `${NEXT.join(".")} or later` : line;
  throw new Error(
    `${variable(line)} must be the path of an etcd ${wanted} program; ${etcd} is ` +
      `${version ?? "none"}.`,
  );
}

/** @param {EtcdLine} line */
async function fromCache(line) {
  const folders = existsSync(CACHE) ? await readdir(CACHE) : [];
  const newestFirst = folders
    .filter((folder) => folder.startsWith(line === "next" ? "next-" : `${line}.`))
    .sort((a, b) => b.localeCompare(a, "en", { numeric: true }));
  for (const folder of newestFirst) {
    const etcd = join(CACHE, folder, "usr", "bin", "etcd");
    const version = await versionOf(etcd);
    if (version && folderOf(line, version) === join(CACHE, folder)) return programs(etcd, version);
  }
  return undefined;
}

/** @param {EtcdLine} line */
async function fromPath(line) {
  for (const folder of (process.env.PATH ?? "").split(delimiter)) {
    const etcd = join(folder, "etcd");
    if (!existsSync(etcd)) continue;
    const version = await versionOf(etcd);
    if (isOf(line, version)) return programs(etcd, version);
  }
  return undefined;
}

/**
 * @param {string} etcd
 * @param {string} version
 * @returns {EtcdPrograms}
 */
function programs(etcd, version) {
  const beside = join(dirname(etcd), "etcdctl");
  return { etcd, etcdctl: existsSync(beside) ? beside : "etcdctl", version };
}

/** @param {string} etcd */
async function versionOf(etcd) {
  try {
    const { stdout } = await run(etcd, ["--version"], { timeout: 300_000 });
    return /etcd Version: (\S+)/.exec(stdout)?.[1];
  } catch {
    return undefined;
  }
}

/** @param {EtcdLine} line */
async function standIn(line) {
  const newer = line === "3.5" ? await fromPath("next") : undefined;
  if (newer) return newer;
  throw missing(line);
}

/** @param {EtcdLine} line */
function missing(line) {
  const how = line === "3.4" ? "put" : "install etcd (brew install etcd), or put";
  return new MissingProgram(
    `etcd-${line}`,
    `etcd ${line} is missing; ${how} the path of one into ${variable(line)}`,
  );
}

/** @param {EtcdLine} line */
async function install(line) {
  try {
    return await fromDebian(RELEASES[line], ["etcd-server", "etcd-client"], async (root) => {
      const version = await versionOf(join(root, "usr", "bin", "etcd"));
      if (!isOf(line, version)) throw new Error(`it has etcd ${version}`);
      const folder = folderOf(line, version);
      await keep(root, folder);
      return programs(join(folder, "usr", "bin", "etcd"), version);
    });
  } catch (error) {
    throw new Error(
      `There is no etcd ${line} here and it could not be installed from Debian's packages. Put ` +
        `its path into ${variable(line)}, or etcd into PATH.\n${reasonOf(error)}`,
    );
  }
}

/**
 * A port of the loopback address that was free a moment ago, preferably `wanted`.
 * @returns {Promise<number>}
 */
export async function freePort(wanted = 0) {
  const server = createServer();
  try {
    await once(server.listen(wanted, "127.0.0.1"), "listening");
  } catch (error) {
    if (wanted === 0) throw error;
    return freePort();
  }
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  await new Promise((resolve) => server.close(resolve));
  return port;
}

/**
 * Parses the arguments: a release line and a port.
 * @param {string[]} args
 */
function parse(args) {
  try {
    const options = /** @type {const} */ ({ port: { type: "string" } });
    const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
    const port = Number(values.port ?? 0);
    if (/^\d*$/.test(values.port ?? "") && port <= 65_535 && positionals.length <= 1) {
      return { line: /** @type {EtcdLine | undefined} */ (positionals[0]), port };
    }
  } catch {
    // Reported below.
  }
  throw new Refusal("Usage: npm run etcd [3.4|3.5|next] -- [--port NUMBER]");
}

/** @param {ReturnType<typeof parse>} options */
async function main({ line = "3.5", port: wanted }) {
  const { etcd, version } = await findEtcd(line).catch((error) => {
    throw new Refusal(error.message);
  });
  const port = await freePort(wanted || USUAL_PORT);
  if (wanted > 0 && port !== wanted) throw new Refusal(`Port ${wanted} is taken.`);
  const folder = await mkdtemp(join(tmpdir(), "etask-etcd-"));
  const [data, log] = [join(folder, "data"), join(folder, "etcd.log")];
  const server = spawn(etcd, flagsOf(data, port, await freePort()), {
    stdio: ["ignore", "ignore", "pipe"],
  });
  let state = "could not start";
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.on(signal, () => {
      state = "stopped";
      server.kill("SIGTERM");
    });
  }
  server.stderr.pipe(createWriteStream(log));
  /** @type {string[]} */
  const said = [];
  createInterface({ input: server.stderr }).on("line", (text) => {
    if (said.push(text) > LINES_SHOWN) said.shift();
    if (state === "stopped" || !text.includes("ready to serve client requests")) return;
    state = "ended";
    const use = `export ETASK_STORE=etcd://127.0.0.1:${port}`;
    say(`etcd ${version} runs. In another terminal: ${use}`);
    say(`Its log is ${log}. Ctrl-C ends it and removes its data.`);
  });
  await once(server, "close");
  await rm(state === "stopped" ? folder : data, { recursive: true, force: true });
  if (state === "stopped") return;
  throw new Refusal(`etcd ${version} ${state}. Its log, ${log}, closes with:\n${said.join("\n")}`);
}

/**
 * @param {string} data
 * @param {number} clientPort
 * @param {number} peerPort
 */
function flagsOf(data, clientPort, peerPort) {
  const [client, peer] = [clientPort, peerPort].map((port) => `http://127.0.0.1:${port}`);
  return [
    `--data-dir=${data}`,
    `--listen-client-urls=${client}`,
    `--advertise-client-urls=${client}`,
    `--listen-peer-urls=${peer}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=default=${peer}`,
  ];
}

if (isMain(import.meta.url)) await runMain(() => main(parse(process.argv.slice(2))));
