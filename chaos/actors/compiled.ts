import { execFile } from "node:child_process";
import { copyFile, cp, mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { Refusal, ROOT, runModule } from "../../scripts/setup.mjs";

/** The actors' program as JavaScript; disposing of it removes the files. */
export interface Compiled extends AsyncDisposable {
  readonly program: URL;
}

/** What replaces the files of an older commit, so that both versions know the same workflows. */
const SHARED = ["chaos/actors/program.ts", "chaos/actors/reruns"];

const run = promisify(execFile);

/**
 * Compiles the actors' program, or that of another commit. A run starts it a hundred times, and
 * compiling it each time would use up most of a small machine.
 *
 * @throws Refusal when there is no such commit, or the compiler fails.
 */
export async function compileProgram(commit?: string): Promise<Compiled> {
  // Inside the repository, so that its packages are found.
  const folder = join(ROOT, ".cache", `chaos-${process.pid}${commit ? `-${commit}` : ""}`);
  const source = commit === undefined ? ROOT : await sourceOf(commit, folder);
  const args = ["-p", join(source, "chaos/tsconfig.json"), "--outDir", folder];
  if ((await runModule("typescript/bin/tsc", args)) !== 0) {
    throw new Refusal("The program of the actors does not compile; see above.");
  }
  // By this file etask recognizes the folder of its threads. Those of the current package would
  // hide how the older driver renews its leases.
  if (commit !== undefined) await writeFile(join(folder, "src/base/package-folder.d.ts"), "");
  return {
    program: pathToFileURL(join(folder, "chaos/actors/program.js")),
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }),
  };
}

/** Writes the files of a commit into a new folder inside of the given one. */
async function sourceOf(commit: string, folder: string): Promise<string> {
  const source = join(folder, "source");
  const archive = join(folder, "source.tar");
  await mkdir(source, { recursive: true });
  try {
    await run("git", ["archive", "--output", archive, `${commit}^{commit}`], { cwd: ROOT });
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw new Refusal(
      `There is no commit ${commit} in this clone; fetch its whole history: ${error}`,
    );
  }
  await run("tar", ["-xf", archive, "-C", source]);
  for (const path of SHARED) await cp(join(ROOT, path), join(source, path), { recursive: true });
  await installFor(source, folder);
  return source;
}

/** Installs the packages of a commit where its program finds them before the current ones. */
async function installFor(source: string, folder: string): Promise<void> {
  const manifests = ["package.json", "package-lock.json"];
  for (const name of manifests) await copyFile(join(source, name), join(folder, name));
  // Its install scripts would build the package.
  const args = ["ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
  try {
    await run("npm", args, { cwd: folder, shell: process.platform === "win32" });
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw new Refusal(`The packages of the older version could not be installed: ${error}`);
  }
  // With them the program would take the folder for an installed etask, and find no threads there.
  for (const name of manifests) await rm(join(folder, name));
}
