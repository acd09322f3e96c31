// Finds Prometheus for the tests and the example, and installs it without root if possible.
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { fromDebian, hasPackages, keep, MissingProgram, reasonOf } from "./debian.mjs";

const CACHE = fileURLToPath(new URL("../.cache/prometheus", import.meta.url));

/**
 * The folder of the programs `prometheus` and `promtool`: from PATH, or `.cache/prometheus/`, into
 * which they are installed from Debian's package.
 *
 * @throws Error saying what to do when there is none; MissingProgram where that is no fault.
 */
export async function findPrometheus() {
  const own = join(CACHE, "usr", "bin");
  const folders = [...(process.env.PATH ?? "").split(delimiter), own];
  const found = folders.find((folder) =>
    ["prometheus", "promtool"].every((program) => existsSync(join(folder, program))),
  );
  if (found) return found;
  if (!hasPackages()) {
    throw new MissingProgram("prometheus", "prometheus and promtool are missing in PATH");
  }
  try {
    await fromDebian(["bookworm", "trixie"], ["prometheus"], (root) => keep(root, CACHE));
    return own;
  } catch (error) {
    throw new Error(
      "There is no Prometheus here and it could not be installed from Debian's packages. Put " +
        `prometheus and promtool into PATH.\n${reasonOf(error)}`,
    );
  }
}
