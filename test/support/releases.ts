import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { MissingProgram } from "../../scripts/debian.mjs";
import { ROOT } from "../../scripts/setup.mjs";

/** 0.3.0 is the first release with the PostgreSQL store. */
const COMMITS = {
  "0.3.0": "03af8039",
  "0.4.0": "dcff73f7",
  "0.5.0": "cfc0747b",
  "0.6.0": "7ab7035f",
  "0.7.0": "4a27ab9f",
  "0.8.0": "2b19580e",
  "0.9.0": "067bea87",
  "0.10.0": "1ac0ec46",
  "0.11.0": "f55847ae",
} as const;

/** The release whose processes share a store with ours during a rolling deploy. */
export const PREVIOUS_RELEASE = "0.11.0";

const run = promisify(execFile);

/**
 * Builds a release, once for each clone, and returns the folder of the package: it has
 * `dist/index.js` and `dist/cli/main.js`, and runs its own threads.
 *
 * @throws MissingProgram if the clone lacks the commit.
 */
export async function buildRelease(version: keyof typeof COMMITS): Promise<string> {
  const commit = COMMITS[version];
  // Vitest leaves the modules below `.cache/programs` to Node.
  const folder = join(ROOT, ".cache/programs", `release-${commit}`);
  if (existsSync(folder)) return folder;
  await mkdir(dirname(folder), { recursive: true });
  const draft = await mkdtemp(`${folder}.`);
  try {
    const paths = ["src", "web", "scripts", "package.json", "tsconfig.json", "tsconfig.build.json"];
    await copyFromRelease(version, paths, draft);
    await symlink(join(ROOT, "node_modules"), join(draft, "node_modules"));
    // Run as a program, the script would install its packages over the current ones.
    const build = 'import("./scripts/build.mjs").then(({ build }) => build())';
    await run(process.execPath, ["-e", build], { cwd: draft });
    await rename(draft, folder).catch((error) => {
      // Another test may have been first.
      if (!existsSync(folder)) throw error;
    });
    return folder;
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
}

/**
 * Writes these files and folders of a release into `folder`.
 *
 * @throws MissingProgram if the clone lacks the commit.
 */
export async function copyFromRelease(
  version: keyof typeof COMMITS,
  paths: readonly string[],
  folder: string,
): Promise<void> {
  const commit = COMMITS[version];
  await run("git", ["cat-file", "-e", commit], { cwd: ROOT }).catch(() => {
    throw new MissingProgram(commit, `commit ${commit} is missing; run git fetch --unshallow`);
  });
  await run("git", ["archive", "-o", join(folder, "source.tar"), commit, ...paths], { cwd: ROOT });
  await run("tar", ["-xf", "source.tar"], { cwd: folder });
}
