// `node scripts/bare.mjs npm test`: runs a command as on a machine with only Node, npm, git and
// Debian's base system, to detect undeclared dependencies on other programs.
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, realpath, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import { exitCodeOf, Refusal, run, runMain } from "./setup.mjs";

const OURS = ["node", "npm", "npx", "git"];
/** In addition to priority `required`: apt, and what it needs to check signatures. */
const PACKAGES = ["apt", "gpgv", "sqv", "ca-certificates"];
/** Names that Debian assigns to one of several programs. */
const ALTERNATIVES = ["awk", "which"];

await runMain(async () => {
  const [program, ...args] = process.argv.slice(2);
  if (program === undefined) throw new Refusal("Say what to run: node scripts/bare.mjs npm test");
  const folder = await mkdtemp(join(tmpdir(), "etask-bare-"));
  try {
    const [bin, home] = [join(folder, "bin"), join(folder, "home")];
    await Promise.all([bin, home].map((each) => mkdir(each)));
    for (const path of [...debianPrograms(), ...[...OURS, ...ALTERNATIVES].flatMap(whereIs)]) {
      await symlink(await realpath(path), join(bin, basename(path))).catch(unlessThere);
    }
    const own = /^(PATH|HOME|ETASK_.*|XDG_.*)$/;
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !own.test(name)));
    const end = await run(program, args, { env: { ...env, PATH: bin, HOME: home } });
    process.exitCode = exitCodeOf(end);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});

/** The programs of the packages in every Debian system. */
function debianPrograms() {
  const query = (...args) => execFileSync("dpkg-query", args, { encoding: "utf8" }).split("\n");
  let packages;
  try {
    packages = query("--show", `--showformat=\${Priority} \${binary:Package}\n`);
  } catch (error) {
    throw new Refusal(`Only Debian knows what it consists of: ${error.message}`);
  }
  const required = packages.flatMap((line) => {
    const [priority, name] = line.split(" ");
    return priority === "required" || PACKAGES.includes(name) ? [name] : [];
  });
  const files = query("--listfiles", ...required);
  return files.filter((path) => /^(\/usr)?\/s?bin\/[^/]+$/.test(path) && existsSync(path));
}

function whereIs(name) {
  const folders = (process.env.PATH ?? "").split(delimiter);
  return folders
    .map((folder) => join(folder, name))
    .filter(existsSync)
    .slice(0, 1);
}

function unlessThere(error) {
  if (error.code !== "EEXIST") throw error;
}
