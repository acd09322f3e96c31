// Installs the servers once for all test files, because apt locks its package lists.
import { ensureBrowser } from "../browser.mjs";
import { hasPackages, installPackages, MissingProgram } from "../debian.mjs";
import { findEtcd, variable } from "../etcd.mjs";
import { ensurePgpool, ensurePostgres, ensurePostgres18, findPostgres } from "../postgres.mjs";
import { ensurePython } from "../python.mjs";
import { Refusal, run, say } from "../setup.mjs";
import { isWaived } from "./missing.mjs";

/** The servers of the smoke tests. Returns a `MissingProgram` for each that this system lacks. */
export async function prepareQuick() {
  const [missing] = await Promise.all([
    missingEtcd("3.5"),
    ensurePostgres(["postgres"]).catch(sayWhy),
  ]);
  return [...missing, ...missingPostgres()];
}

/**
 * The same for the other tests. A few of them are about one particular version of etcd. Each test
 * reports the other programs that it lacks.
 */
export async function prepareLong({ isStage, isRelease, hasStorms }) {
  if (isStage) await install("postgres", ensurePostgres);
  if (isStage && !hasStorms) {
    await install("pgpool", ensurePgpool);
    if (hasPackages()) await install("chromium", ensureBrowser);
    if (hasPackages()) await install("strace", ensureStrace);
    if (hasPackages()) await install("python", () => ensurePython((need) => !isWaived(need)));
  }
  if (isRelease) await install("postgres-18", ensurePostgres18);
  return missingEtcds();
}

/** The test of a power loss traces the writes of the embedded store. */
async function ensureStrace() {
  const code = await run("sh", ["-c", "command -v strace >/dev/null"]);
  if (code !== 0) await installPackages(["strace"]);
}

async function install(program, ensure) {
  if (!isWaived(program)) await ensure().catch(sayWhy);
}

/** After a failed download the run goes on, and reports the program as missing. */
function sayWhy(error) {
  say(error.message);
}

/** A `MissingProgram` for each release line of etcd that this system lacks. */
export async function missingEtcds() {
  return (await Promise.all(["3.4", "3.5", "next"].map(missingEtcd))).flat();
}

async function missingEtcd(line) {
  if (isWaived(`etcd-${line}`)) process.env[variable(line)] ??= "none";
  try {
    await findEtcd(line);
    return [];
  } catch (error) {
    if (!(error instanceof MissingProgram)) {
      throw new Refusal(`The tests need an etcd ${line} server.\n${error.message}`);
    }
    // So that no test looks again, and those on any store take another one.
    process.env[variable(line)] = "none";
    return [error];
  }
}

/** A `MissingProgram` if this system lacks PostgreSQL; otherwise empty. */
export function missingPostgres() {
  try {
    findPostgres();
    return [];
  } catch (error) {
    return [error];
  }
}
