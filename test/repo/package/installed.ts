import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, rename, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { HANG_MS } from "../../support/hang.ts";

const run = promisify(execFile);

/** The folder of the repository. */
export const ROOT: string = fileURLToPath(new URL("../../..", import.meta.url));

const MODULES = join(ROOT, "node_modules");

/** What the tests read of package.json. */
export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly exports: Readonly<Record<string, string | Readonly<Record<string, unknown>>>>;
  readonly types: string;
  readonly typesVersions: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>>;
  readonly bin: Readonly<Record<string, string>>;
  readonly dependencies: Readonly<Record<string, string>>;
  /** For some entries only. */
  readonly peerDependencies: Readonly<Record<string, string>>;
}

/** What a program said, and with which code it ended; `null` when it had to be ended. */
export interface Outcome {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** An empty project with the packed package in it, and the packages that it asks for. */
export interface Project {
  readonly folder: string;
  /** The package's own folder. */
  readonly package: string;
  /** Runs Node in the project. */
  node(...args: readonly string[]): Promise<Outcome>;
  /** Runs another program there. */
  run(program: string, ...args: readonly string[]): Promise<Outcome>;
}

/** The package as `npm pack` makes it. */
export interface Packed extends AsyncDisposable {
  readonly manifest: Manifest;
  readonly tarball: string;
  /** A project that has the package; without `dependencies`, all that its manifest names. */
  install(dependencies?: readonly string[]): Promise<Project>;
}

/** Packs the repository, compiling it before if that is due. */
export async function pack(): Promise<Packed> {
  const folder = await mkdtemp(join(tmpdir(), "etask-package-"));
  const args = ["pack", "--json", "--pack-destination", folder];
  const options = { cwd: ROOT, timeout: HANG_MS, maxBuffer: 2 ** 26 };
  const { stdout } = await run("npm", args, options).catch(async (error) => {
    await rm(folder, { recursive: true, force: true });
    throw error;
  });
  // A script that runs before the packing may say something first.
  const [{ filename }] = JSON.parse(stdout.slice(stdout.indexOf("[\n")));
  const tarball = join(folder, filename);
  const manifest = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8")) as Manifest;
  let projects = 0;
  return {
    manifest,
    tarball,
    install: async (
      dependencies = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies }),
    ) => {
      projects += 1;
      const project = join(folder, `project-${projects}`);
      await install(project, tarball, manifest, dependencies);
      return {
        folder: project,
        package: join(project, "node_modules", manifest.name),
        node: (...programArgs) => runIn(project, process.execPath, programArgs),
        run: (program, ...programArgs) => runIn(project, program, programArgs),
      };
    },
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }),
  };
}

/** As npm would, but offline: what the package depends on comes from the repository's own. */
async function install(
  project: string,
  tarball: string,
  { name, bin }: Manifest,
  dependencies: readonly string[],
): Promise<void> {
  const modules = join(project, "node_modules");
  await mkdir(join(modules, ".bin"), { recursive: true });
  await run("tar", ["-xzf", tarball, "-C", modules], { timeout: HANG_MS });
  await rename(join(modules, "package"), join(modules, name));
  for (const [command, target] of Object.entries(bin)) {
    await symlink(join("..", name, target), join(modules, ".bin", command));
  }
  for (const dependency of dependencies) {
    await mkdir(dirname(join(modules, dependency)), { recursive: true });
    await symlink(join(MODULES, dependency), join(modules, dependency));
  }
  if (dependencies.includes("tsx")) {
    await symlink("../tsx/dist/cli.mjs", join(modules, ".bin", "tsx"));
  }
}

/** The environment, without what npm and the test runner tell the programs that they start. */
export function usersEnv(): NodeJS.ProcessEnv {
  const own = /^(npm_|VITEST|NODE_OPTIONS$|NODE_ENV$|NODE_TEST|ETASK_)/i;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !own.test(name)));
}

/** Runs a program in `cwd` as a user would who has set nothing. */
export async function runIn(
  cwd: string,
  program: string,
  args: readonly string[],
  timeout: number = HANG_MS,
): Promise<Outcome> {
  try {
    return { code: 0, ...(await run(program, args, { cwd, env: usersEnv(), timeout })) };
  } catch (error) {
    const { code, stdout, stderr } = error as Outcome;
    return { code: code ?? null, stdout, stderr };
  }
}

/** Runs a task through a whole app and prints its driver and result; a module of either kind. */
export function runsTasks(store: string): string {
  return `
    import { createApp, defineTask } from "etask";
    const double = defineTask({ name: "double", run: (n) => 2 * n });
    async function main() {
      const app = await createApp({ store: "${store}", tasks: [double] });
      const handle = await double.delay(42);
      await app.createWorker().start();
      const result = await handle.result({ timeout: ${HANG_MS} });
      await app.close();
      console.log(JSON.stringify(["${store.split(":")[0]}", result]));
    }
    void main();
  `;
}
