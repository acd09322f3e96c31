// Installs another version of Node: `node scripts/node.mjs 26` prints the path of the
// program. It comes from the npm package `node`, so only npm is needed.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { exclusively, isMain, Refusal, ROOT, run, runMain, say } from "./setup.mjs";

/**
 * The folder with the program `node` of a release line such as `26`; installed into `.cache/node/`
 * if missing. With `"bun"` as `name` it is Bun.
 *
 * @param {number | string} line
 * @param {"node" | "bun"} [name]
 * @throws Refusal when it cannot be installed.
 */
export async function findNode(line, name = "node") {
  const location = join(ROOT, ".cache", name, String(line));
  const folder = join(location, "node_modules", ...(name === "node" ? ["node", "bin"] : [".bin"]));
  const program = join(folder, name);
  // Test files that run side by side need the same program.
  await exclusively(`${name}@${line}`, async () => {
    if (existsSync(program)) return;
    const options = ["--prefix", location, "--no-save", "--loglevel=error"];
    const args = ["install", ...options, `${name}@${line}`];
    // npm's output goes to stderr, because callers read the path from stdout.
    const code = await run("npm", args, { stdio: ["ignore", 2, 2] });
    if (code !== 0 || !existsSync(program)) {
      throw new Refusal(`${name} ${line} could not be installed from the npm registry.`);
    }
  });
  return folder;
}

if (isMain(import.meta.url)) {
  await runMain(async () => {
    const [line = ""] = process.argv.slice(2);
    if (!/^\d+$/.test(line)) throw new Refusal("Say which Node: node scripts/node.mjs 26");
    say(await findNode(line));
  });
}
