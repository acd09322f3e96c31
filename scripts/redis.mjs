// Finds a Redis server, against which the tests run the BullMQ examples of the documentation.
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { fromDebian, hasPackages, keep, MissingProgram } from "./debian.mjs";

const CACHE = fileURLToPath(new URL("../.cache/redis", import.meta.url));
const PACKAGES = ["redis-server", "redis-tools", "libjemalloc2", "liblzf1", "libatomic1"];

/**
 * The program and its environment: from PATH, or installed into `.cache/redis/` from Debian.
 *
 * @returns {Promise<{ file: string, env: NodeJS.ProcessEnv }>}
 * @throws MissingProgram if there is none that runs here.
 */
export async function findRedis() {
  /** @param {{ file: string, env: NodeJS.ProcessEnv }} program */
  const runs = ({ file, env }) => spawnSync(file, ["--version"], { env }).status === 0;
  const installed = { file: "redis-server", env: process.env };
  if (runs(installed)) return installed;
  if (hasPackages()) {
    if (!existsSync(CACHE)) await fromDebian(["bookworm"], PACKAGES, (root) => keep(root, CACHE));
    const libraries = readdirSync(join(CACHE, "usr/lib")).map((each) =>
      join(CACHE, "usr/lib", each),
    );
    const env = { LD_LIBRARY_PATH: libraries.join(":") };
    const unpacked = { file: join(CACHE, "usr/bin/redis-server"), env };
    if (runs(unpacked)) return unpacked;
  }
  throw new MissingProgram("redis", "Redis is missing; put redis-server into PATH");
}
