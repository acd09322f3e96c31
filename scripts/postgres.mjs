// Finds the programs of PostgreSQL and PgBouncer for the tests. ETASK_POSTGRES names a folder with
// `postgres`, `initdb` and the others, to try another version.
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { fromDebian, hasPackages, keep, MissingProgram } from "./debian.mjs";

const CACHE = fileURLToPath(new URL("../.cache/postgres", import.meta.url));
const DEBIAN = "usr/lib/postgresql";
/** The servers, and the libraries that a minimal Debian 12 lacks. */
const PACKAGES = [
  ...["postgresql-15", "postgresql-client-15", "pgbouncer", "libpq5", "libicu72", "libxml2"],
  ...["libldap-2.5-0", "libsasl2-2", "libgssapi-krb5-2", "libkrb5-3", "libk5crypto3", "libssl3"],
  ...["libkrb5support0", "libkeyutils1", "libreadline8", "libevent-2.1-7", "libc-ares2"],
];
/** `nobody`: the servers refuse to run as root. */
const USER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : {};

/**
 * A program of PostgreSQL, or `pgbouncer`, with what `spawn` needs to run it.
 *
 * @throws MissingProgram if there is none that runs here.
 */
export function findPostgres(name = "postgres") {
  const libraries = foldersIn(join(CACHE, "usr/lib")).concat(foldersIn(join(CACHE, "lib")));
  const places = [
    ...(process.env.ETASK_POSTGRES ? [{ folder: process.env.ETASK_POSTGRES }] : []),
    ...binsIn("/").map((folder) => ({ folder })),
    ...`${process.env.PATH}${delimiter}/usr/sbin`.split(delimiter).map((folder) => ({ folder })),
    ...[...binsIn(CACHE), join(CACHE, "usr/sbin")].map((folder) => ({ folder, libraries })),
  ];
  for (const { folder, libraries = [] } of places) {
    const file = join(folder, name);
    const options = { ...USER, env: { LD_LIBRARY_PATH: libraries.join(":"), LC_ALL: "C" } };
    if (!existsSync(file)) continue;
    if (spawnSync(file, ["--version"], { ...options, cwd: "/" }).status === 0) {
      return { file, options };
    }
  }
  const [what, how] = name === "pgbouncer" ? ["PgBouncer", name] : ["PostgreSQL", "postgresql"];
  throw new MissingProgram(`${what} is missing; apt-get install ${how}, or run npm test -- --all`);
}

/** Installs Debian's servers into `.cache/postgres/`, unless both are there already. */
export async function ensurePostgres() {
  try {
    findPostgres();
    findPostgres("pgbouncer");
  } catch {
    if (!hasPackages() || existsSync(CACHE)) return;
    await fromDebian(["bookworm"], PACKAGES, (root) => keep(root, CACHE));
  }
}

/** Debian keeps the programs of each version in a folder of its own; the newest comes first. */
function binsIn(root) {
  return foldersIn(join(root, DEBIAN))
    .sort((a, b) => b.localeCompare(a, "en", { numeric: true }))
    .map((folder) => join(folder, "bin"));
}

function foldersIn(parent) {
  return existsSync(parent) ? readdirSync(parent).map((name) => join(parent, name)) : [];
}
