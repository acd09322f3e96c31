// Installs programs from Debian's packages, without root where possible.
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";

/** @typedef {{ uri: string, options: string }} Mirror */

const run = promisify(execFile);

/**
 * A test needs a program, a commit or a right that is missing here. `vitest.runner.ts` omits that
 * test, and tests/missing.mjs decides whether the run fails.
 */
export class MissingProgram extends Error {
  /** @override */
  name = "MissingProgram";

  /**
   * `program` is the name that waives it in `ETASK_WAIVE`. The message says how to get it.
   * @param {string} program
   * @param {string} message
   */
  constructor(program, message) {
    super(message);
    this.program = program;
  }
}

/**
 * What a failed program has written to stderr, or else the error's message.
 * @param {unknown} error
 */
export function reasonOf(error) {
  const { stderr, message } = /** @type {Error & { stderr?: string }} */ (error);
  return String(stderr || message).trim();
}

/** Whether this system has Debian's packages. */
export function hasPackages() {
  const folders = (process.env.PATH ?? "").split(delimiter);
  return folders.some((folder) => existsSync(join(folder, "apt-get")));
}

/**
 * Installs packages with their dependencies into the system, which requires root.
 * @param {readonly string[]} packages
 */
export async function installPackages(packages) {
  const env = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
  const options = { env, timeout: 600_000, maxBuffer: 2 ** 26 };
  await run("apt-get", ["update"], options);
  await run("apt-get", ["install", "-y", ...packages], options);
}

/**
 * Unpacks packages into a temporary folder and passes it to `use`. Tries one of the `releases`
 * after the other until `use` succeeds.
 *
 * apt does the work with its own directories, so the system's package state is untouched and no
 * root is needed: it knows this machine's mirror and proxy, and checks signatures.
 *
 * @template T
 * @param {readonly string[]} releases
 * @param {readonly string[]} packages
 * @param {(root: string) => Promise<T>} use
 * @throws Error with the reason of each failure.
 */
export async function fromDebian(releases, packages, use) {
  const work = await mkdtemp(join(tmpdir(), "etask-apt-"));
  const failures = [];
  try {
    for (const release of releases) {
      for (const mirror of await mirrors()) {
        try {
          await unpack(work, mirror, release, packages);
          return await use(join(work, "root"));
        } catch (error) {
          failures.push(`${release}: ${reasonOf(error)}`);
        }
      }
    }
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  throw new Error(failures.join("\n"));
}

/**
 * @param {string} work
 * @param {Mirror} mirror
 * @param {string} release
 * @param {readonly string[]} packages
 */
async function unpack(work, mirror, release, packages) {
  await Promise.all(
    ["lists/partial", "archives/partial", "deb"].map((folder) =>
      mkdir(join(work, folder), { recursive: true }),
    ),
  );
  await writeFile(
    join(work, "sources.list"),
    `deb ${mirror.options}${mirror.uri} ${release} main\n`,
  );
  const options = [
    ["Dir::Etc::sourcelist", join(work, "sources.list")],
    ["Dir::Etc::sourceparts", "/dev/null"],
    ["Dir::State", work],
    ["Dir::State::status", "/dev/null"],
    ["Dir::Cache", work],
    ["APT::Sandbox::User", "root"],
    ["Acquire::Languages", "none"],
    ["Acquire::Retries", "2"],
  ].flatMap(([name, value]) => ["-o", `${name}=${value}`]);
  /** @param {...string} args */
  const apt = (...args) =>
    run("apt-get", [...options, ...args], { cwd: join(work, "deb"), timeout: 180_000 });
  await apt("update");
  await apt("download", ...packages);
  for (const file of await readdir(join(work, "deb"))) {
    await run("dpkg-deb", ["-x", join(work, "deb", file), join(work, "root")], { timeout: 60_000 });
    await rm(join(work, "deb", file));
  }
}

/**
 * Copies the unpacked files to their final place. If another process has done so meanwhile, its
 * copy is kept.
 * @param {string} root
 * @param {string} target
 */
export async function keep(root, target) {
  const near = `${target}.${process.pid}`;
  await mkdir(dirname(target), { recursive: true });
  await run("cp", ["-r", root, near], { timeout: 60_000 });
  await rename(near, target).catch(async (error) => {
    await rm(near, { recursive: true, force: true });
    if (!existsSync(target)) throw error;
  });
}

/** This machine's package mirrors, from `deb` lines and deb822 paragraphs. */
async function mirrors() {
  const files = [
    "/etc/apt/sources.list",
    ...(await readdir("/etc/apt/sources.list.d").catch(() => []))
      .map((name) => join("/etc/apt/sources.list.d", name))
      .filter((name) => /\.(list|sources)$/.test(name)),
  ];
  const found = new Map();
  for (const file of files) {
    const text = await readFile(file, "utf8").catch(() => "");
    for (const mirror of file.endsWith(".sources") ? deb822(text) : oneLine(text)) {
      // The archive of security updates has a different layout.
      if (!/security/.test(mirror.uri)) found.set(mirror.uri, mirror);
    }
  }
  return [...found.values()];
}

/** @param {string} text */
function oneLine(text) {
  const lines = text.matchAll(/^deb\s+(\[[^\]]*\]\s+)?(\S+)\s+\S+\s+.*\bmain\b/gm);
  return [...lines].map(([, options = "", uri = ""]) => ({ uri, options: signedBy(options) }));
}

/** @param {string} options */
function signedBy(options) {
  const keyring = /signed-by=([^\s\]]+)/.exec(options)?.[1];
  return keyring ? `[signed-by=${keyring}] ` : "";
}

/** @param {string} text */
function deb822(text) {
  const paragraphs = text.replace(/^#.*\n/gm, "").split(/\n\s*\n/);
  return paragraphs.flatMap((paragraph) => {
    /** @param {string} name */
    const field = (name) => new RegExp(`^${name}:\\s*(.+)$`, "m").exec(paragraph)?.[1]?.trim();
    if (!/\bmain\b/.test(field("Components") ?? "") || field("Enabled") === "no") return [];
    const keyring = field("Signed-By");
    const options = keyring?.startsWith("/") ? `[signed-by=${keyring}] ` : "";
    return (field("URIs") ?? "").split(/\s+/).map((uri) => ({ uri, options }));
  });
}
