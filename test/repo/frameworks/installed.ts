import { cp, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { modifiedMs, Refusal, run, say } from "../../../scripts/setup.mjs";
import { pack } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";

/** Names what is installed. It has a folder of its own, because nothing of it is for etask. */
const PACKAGES = "test/repo/frameworks/packages";
const FOLDER = ".cache/frameworks";

/** For a test that may have to install them first. */
export const INSTALL_MS_MAX = 600_000;

/** Generators, servers and the packed etask. */
export interface Frameworks {
  /** Where they are installed. The dependencies of etask are the repository's, above it. */
  readonly folder: string;
  /** etask as `npm pack` writes it. */
  readonly tarball: string;
}

/**
 * Packs etask, and installs the other packages when they are missing or older than the lock file.
 *
 * @throws Refusal when npm fails.
 */
export async function installFrameworks(): Promise<Frameworks> {
  const folder = join(ROOT, FOLDER);
  const installed = modifiedMs(`${FOLDER}/node_modules/.package-lock.json`);
  if (installed < modifiedMs(`${PACKAGES}/package-lock.json`)) {
    say(`Installing the frameworks: npm ci in ${FOLDER}/`);
    await mkdir(folder, { recursive: true });
    await cp(join(ROOT, PACKAGES), folder, { recursive: true });
    const code = await run("npm", ["ci", "--loglevel=error"], { cwd: folder });
    if (code !== 0) throw new Refusal(`npm ci in ${FOLDER}/ failed with exit code ${code}.`);
  }
  const etask = join(folder, "node_modules", "etask");
  await rm(etask, { recursive: true, force: true });
  await mkdir(etask);
  await using packed = await pack();
  const args = ["-xzf", packed.tarball, "--strip-components=1", "-C", etask];
  if ((await run("tar", args)) !== 0) throw new Refusal(`tar could not unpack ${packed.tarball}.`);
  const tarball = join(folder, "etask.tgz");
  await cp(packed.tarball, tarball);
  return { folder, tarball };
}
