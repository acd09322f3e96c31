// Finds the programs of PostgreSQL and its poolers for the tests. ETASK_POSTGRES names a folder
// with `postgres`, `initdb` and the others, to try another version instead of Debian's 15;
// ETASK_POSTGRES_18 names that of version 18.
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, realpathSync } from "node:fs";
import { chmod, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { fromConda } from "./conda.mjs";
import { fromDebian, hasPackages, keep, MissingProgram } from "./debian.mjs";

/**
 * Where 15 is not installed, the system's newest version takes its place.
 * @typedef {15 | 18} PostgresVersion
 */

const CACHE = fileURLToPath(new URL("../.cache/postgres", import.meta.url));
const CACHE_18 = `${CACHE}-18`;
const CACHE_PGPOOL = fileURLToPath(new URL("../.cache/pgpool", import.meta.url));
const DEBIAN = "usr/lib/postgresql";
/** The servers, and the libraries that a minimal Debian 12 lacks. */
const PACKAGES = [
  ...["postgresql-15", "postgresql-client-15", "pgbouncer", "libpq5", "libicu72", "libxml2"],
  ...["libldap-2.5-0", "libsasl2-2", "libgssapi-krb5-2", "libkrb5-3", "libk5crypto3", "libssl3"],
  ...["libkrb5support0", "libkeyutils1", "libreadline8", "libevent-2.1-7", "libc-ares2"],
];
const PGPOOL_PACKAGES = ["pgpool2", "libpgpool2", "libmemcached11", "libhashkit2"];
/**
 * The name and the package of each pooler, by its program.
 * @type {Record<string, [string, string]>}
 */
const POOLERS = { pgbouncer: ["PgBouncer", "pgbouncer"], pgpool: ["Pgpool", "pgpool2"] };
/**
 * `nobody`: the servers refuse to run as root.
 * @type {{ uid?: number, gid?: number }}
 */
const USER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : {};

/**
 * A program of PostgreSQL, `pgbouncer` or `pgpool`, with what `spawn` needs to run it.
 *
 * @param {string} [name]
 * @param {PostgresVersion} [version]
 * @throws MissingProgram if there is none that runs here.
 */
export function findPostgres(name = "postgres", version = 15) {
  /** @type {{ folder: string, libraries?: string[] }[]} */
  const locations = version === 18 ? locationsOf18() : usualLocations();
  for (const { folder, libraries = [] } of locations) {
    const file = join(folder, name);
    const options = { ...USER, env: { LD_LIBRARY_PATH: libraries.join(":"), LC_ALL: "C" } };
    if (!existsSync(file)) continue;
    if (spawnSync(file, ["--version"], { ...options, cwd: "/" }).status === 0) {
      return { file, options };
    }
  }
  if (version === 18) {
    const how = "set ETASK_POSTGRES_18 to its bin folder, or run npm test -- --all with micromamba";
    throw new MissingProgram("postgres-18", `PostgreSQL 18 is missing; ${how}`);
  }
  const [what, how] = POOLERS[name] ?? ["PostgreSQL", "postgresql"];
  const program = name in POOLERS ? name : "postgres";
  throw new MissingProgram(
    program,
    `${what} is missing; apt-get install ${how}, or run npm test -- --long`,
  );
}

function usualLocations() {
  const cache = followLink(CACHE);
  const roots = [cache, followLink(CACHE_PGPOOL)];
  const libraries = roots.flatMap((root) =>
    ["usr/lib", "lib"].flatMap((folder) => foldersIn(join(root, folder))),
  );
  const unpacked = [...binsIn(cache), ...roots.map((root) => join(root, "usr/sbin"))];
  return [
    ...(process.env.ETASK_POSTGRES ? [{ folder: process.env.ETASK_POSTGRES }] : []),
    ...[join("/", DEBIAN, "15/bin"), ...binsIn("/")].map((folder) => ({ folder })),
    ...`${process.env.PATH}${delimiter}/usr/sbin`.split(delimiter).map((folder) => ({ folder })),
    ...unpacked.map((folder) => ({ folder, libraries })),
  ];
}

function locationsOf18() {
  if (process.env.ETASK_POSTGRES_18) return [{ folder: process.env.ETASK_POSTGRES_18 }];
  return [{ folder: join("/", DEBIAN, "18/bin") }, { folder: join(followLink(CACHE_18), "bin") }];
}

/**
 * Installs Debian's servers into `.cache/postgres/`, unless `programs` are there already.
 * @param {readonly string[]} [programs]
 */
export async function ensurePostgres(programs = ["postgres", "pgbouncer"]) {
  try {
    for (const program of programs) findPostgres(program);
  } catch {
    if (!hasPackages() || existsSync(CACHE)) return;
    await installAt(CACHE, (to) => fromDebian(["bookworm"], PACKAGES, (root) => keep(root, to)));
  }
}

/** Installs Debian's Pgpool into `.cache/pgpool/`, unless it is there already. */
export async function ensurePgpool() {
  try {
    findPostgres("pgpool");
  } catch {
    if (!hasPackages() || existsSync(CACHE_PGPOOL)) return;
    await installAt(CACHE_PGPOOL, (to) =>
      fromDebian(["bookworm"], PGPOOL_PACKAGES, (root) => keep(root, to)),
    );
  }
}

/** Installs conda-forge's PostgreSQL 18 into `.cache/postgres-18/`, if micromamba is in PATH. */
export async function ensurePostgres18() {
  try {
    findPostgres("postgres", 18);
  } catch {
    if (process.env.ETASK_POSTGRES_18 || spawnSync("micromamba", ["--version"]).error) return;
    await installAt(CACHE_18, (to) => fromConda(["postgresql=18"], to));
  }
}

/**
 * Calls `install` with a folder to create. That is `cache`, unless the servers' user cannot enter
 * the clone, as under /root: then it is a temporary folder, and `cache` becomes a link to it.
 * @param {string} cache
 * @param {(folder: string) => Promise<void>} install
 */
async function installAt(cache, install) {
  await rm(cache, { recursive: true, force: true });
  await mkdir(dirname(cache), { recursive: true });
  if (spawnSync("test", ["-x", dirname(cache)], USER).status === 0) return install(cache);
  const outside = await mkdtemp(join(tmpdir(), "etask-programs-"));
  await chmod(outside, 0o755);
  await install(join(outside, "postgres"));
  await symlink(join(outside, "postgres"), cache);
}

/** @param {string} path */
function followLink(path) {
  return existsSync(path) ? realpathSync(path) : path;
}

/**
 * Debian keeps the programs of each version in a folder of its own; the newest comes first.
 * @param {string} root
 */
function binsIn(root) {
  return foldersIn(join(root, DEBIAN))
    .sort((a, b) => b.localeCompare(a, "en", { numeric: true }))
    .map((folder) => join(folder, "bin"));
}

/** @param {string} parent */
function foldersIn(parent) {
  return existsSync(parent) ? readdirSync(parent).map((name) => join(parent, name)) : [];
}
