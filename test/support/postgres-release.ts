import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { MissingProgram } from "../../scripts/debian.mjs";
import { ROOT } from "../../scripts/setup.mjs";

/** 0.3.0, the first release with the PostgreSQL store. */
const COMMIT = "03af8039";
/** Vitest leaves the modules below `.cache/programs` to Node. */
const FOLDER = join(ROOT, ".cache/programs", `release-${COMMIT}`);

const run = promisify(execFile);

/**
 * Builds release 0.3.0, once for each clone, and returns the folder of the package: it has
 * `dist/index.js` and `dist/cli/main.js`, and runs its own threads.
 *
 * @throws MissingProgram if the clone lacks the commit, which skips the test.
 */
export async function buildOldRelease(): Promise<string> {
  if (existsSync(FOLDER)) return FOLDER;
  await run("git", ["cat-file", "-e", COMMIT], { cwd: ROOT }).catch(() => {
    throw new MissingProgram(`commit ${COMMIT} is missing; run git fetch --unshallow`);
  });
  await mkdir(dirname(FOLDER), { recursive: true });
  const draft = await mkdtemp(`${FOLDER}.`);
  try {
    const paths = ["src", "web", "scripts", "package.json", "tsconfig.json", "tsconfig.build.json"];
    await run("git", ["archive", "-o", join(draft, "source.tar"), COMMIT, ...paths], { cwd: ROOT });
    await run("tar", ["-xf", "source.tar"], { cwd: draft });
    await symlink(join(ROOT, "node_modules"), join(draft, "node_modules"));
    // Run as a program, the script would install its packages over the current ones.
    const build = 'import("./scripts/build.mjs").then(({ build }) => build())';
    await run(process.execPath, ["-e", build], { cwd: draft });
    await rename(draft, FOLDER).catch((error) => {
      // Another test may have been first.
      if (!existsSync(FOLDER)) throw error;
    });
    return FOLDER;
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
}
