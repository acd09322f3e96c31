// Prepares a fresh clone: `node scripts/setup.mjs`. Other scripts call it before anything is
// installed, so it uses only Node itself.
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync, rmSync, statSync, utimes } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** @import { SpawnOptions } from "node:child_process" */

/** The folder of the repository. */
export const ROOT = fileURLToPath(new URL("..", import.meta.url));

const NODE_MIN = 26;
const LOCK_MS = 60_000;
const LOCK_POLL_MS = 200;
const REMOVE = { recursive: true, force: true };

/** An error whose message is for the user and is printed without a stack trace. */
export class Refusal extends Error {}

/**
 * Installs the dependencies if they are missing or older than package-lock.json. On a Node that is
 * too old, it runs this script again on a current one instead, and ends the process.
 *
 * @throws Refusal when npm fails.
 */
export async function ensureInstalled() {
  if (Number.parseInt(process.versions.node, 10) < NODE_MIN) process.exit(await runOnCurrentNode());
  // npm writes its own copy of the lock file last, so an interrupted installation lacks it.
  const installed = modifiedMs("node_modules/.package-lock.json");
  if (installed >= modifiedMs("package-lock.json")) return;
  say("Installing dependencies: npm ci");
  // Include development dependencies even with NODE_ENV=production, and install locally even when
  // npm was told to install something globally, as `npm link` does.
  const args = ["ci", "--include=dev", "--global=false", "--loglevel=error"];
  const code = await run("npm", args, { shell: process.platform === "win32" });
  if (code !== 0) {
    throw new Refusal(
      `npm ci failed with exit code ${code}; what it said is above. It needs the registry that npm ` +
        "is configured for (npm config get registry) and write access to node_modules/.",
    );
  }
}

/** Installs Node into `.cache/`, runs this script with it, and resolves to the exit code. */
async function runOnCurrentNode() {
  process.stderr.write(`etask needs Node ${NODE_MIN}, so this command uses one in .cache/node/.\n`);
  const args = [join(ROOT, "scripts/node.mjs"), String(NODE_MIN)];
  const folder = String(execFileSync(process.execPath, args, { stdio: [0, "pipe", 2] })).trim();
  const env = { ...process.env, PATH: `${folder}${delimiter}${process.env.PATH}` };
  // The terminal also sends Ctrl-C to the script, which may have to clean up.
  process.on("SIGINT", () => {});
  const options = { env, cwd: process.cwd() };
  return exitCodeOf(await run(join(folder, "node"), process.argv.slice(1), options));
}

/**
 * Installs the packages of a folder that has its own lock file, when they are missing or older than
 * that. `what` names them for the user.
 *
 * @param {string} folder
 * @param {string} what
 * @param {...string} options
 * @throws Refusal when npm fails.
 */
export async function installIn(folder, what, ...options) {
  const isInstalled = () =>
    modifiedMs(join(folder, "node_modules/.package-lock.json")) >=
    modifiedMs(join(folder, "package-lock.json"));
  if (isInstalled()) return;
  // Test files run in parallel, and a second `npm ci` would delete what the first has installed.
  await exclusively(folder, async () => {
    if (isInstalled()) return;
    say(`Installing ${what}: npm ci in ${folder}/`);
    const args = ["ci", "--loglevel=error", ...options];
    const code = await run("npm", args, { cwd: join(ROOT, folder) });
    if (code !== 0) throw new Refusal(`npm ci in ${folder}/ failed with exit code ${code}.`);
  });
}

/**
 * Runs `work` while no other process does for this name. The lock of a dead process expires.
 * @param {string} name
 * @param {() => Promise<void>} work
 */
export async function exclusively(name, work) {
  const lock = join(".cache/locks", encodeURIComponent(name));
  const path = join(ROOT, lock);
  mkdirSync(dirname(path), { recursive: true });
  for (;;) {
    try {
      mkdirSync(path);
      break;
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== "EEXIST") throw error;
      const renewedAt = modifiedMs(lock);
      if (renewedAt > 0 && Date.now() - renewedAt > LOCK_MS) rmSync(path, REMOVE);
      await setTimeout(LOCK_POLL_MS);
    }
  }
  const renewal = setInterval(() => utimes(path, new Date(), new Date(), () => {}), LOCK_MS / 10);
  try {
    await work();
  } finally {
    clearInterval(renewal);
    rmSync(path, REMOVE);
  }
}

/**
 * Modification time of a file in milliseconds; 0 if it does not exist.
 * @param {string} path
 */
export function modifiedMs(path) {
  return statSync(join(ROOT, path), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/**
 * Runs a program in the repository, connected to this terminal; resolves to its exit code.
 * @param {string} program
 * @param {readonly string[]} args
 * @param {SpawnOptions} [options]
 * @returns {Promise<number | string>}
 */
export function run(program, args, options = {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { cwd: ROOT, stdio: "inherit", ...options });
    child.once("error", (error) => {
      reject(new Refusal(`${program} could not be started: ${error.message}`));
    });
    child.once("exit", (code, signal) => resolve(code ?? `signal ${signal}`));
  });
}

/**
 * The exit code that passes on a result of {@link run}. A killed program has failed.
 * @param {number | string} end
 */
export function exitCodeOf(end) {
  return typeof end === "number" ? end : 1;
}

/**
 * Runs a program of a package in node_modules with this version of Node.
 * @param {string} script
 * @param {readonly string[]} args
 * @param {SpawnOptions} [options]
 */
export function runModule(script, args, options) {
  return run(process.execPath, [join("node_modules", script), ...args], options);
}

/**
 * Prints one line.
 * @param {string} line
 */
export function say(line) {
  process.stdout.write(`${line}\n`);
}

/**
 * Runs a script's main function; if it throws, prints the reason and fails.
 * @param {() => Promise<void>} main
 */
export async function runMain(main) {
  try {
    await main();
  } catch (error) {
    complain(error);
  }
}

/**
 * Prints an error, and makes this program fail at its end.
 * @param {unknown} error
 */
export function complain(error) {
  const { message, stack } = /** @type {Error} */ (error);
  process.stderr.write(`${error instanceof Refusal ? message : stack}\n`);
  process.exitCode = 1;
}

/**
 * Whether the module at `url` is the program that was started. The set-up also runs on a Node
 * without `import.meta.main`.
 * @param {string} url
 */
export function isMain(url) {
  return process.argv[1] === fileURLToPath(url);
}

if (isMain(import.meta.url)) await runMain(ensureInstalled);
