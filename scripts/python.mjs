// Finds Python for the tests of clients and agents in that language.
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { installPackages, MissingProgram } from "./debian.mjs";

/** Debian's `python3-grpc-tools` is too old for optional fields, so `protoc` writes the stubs. */
export const GRPC_PLUGIN = "/usr/bin/grpc_python_plugin";

/** What tests need of Python, by the name that waives it. */
const NEEDS = {
  python: { modules: "json", packages: ["python3"] },
  "python-psycopg2": { modules: "psycopg2", packages: ["python3-psycopg2"] },
  "python-grpc": {
    modules: "grpc, google.protobuf",
    files: [GRPC_PLUGIN],
    packages: ["python3-grpcio", "python3-protobuf", "protobuf-compiler", "protobuf-compiler-grpc"],
  },
};

/**
 * A Python that has the modules for a need.
 *
 * @param {keyof typeof NEEDS} [need]
 * @throws MissingProgram if there is none.
 */
export function findPython(need = "python") {
  const python = pythonFor(NEEDS[need]);
  if (python) return python;
  const how = `apt-get install ${NEEDS[need].packages.join(" ")}`;
  throw new MissingProgram(need, `${need} is missing; ${how}`);
}

/**
 * Installs Debian's packages for the needs that are not met, which requires root.
 * @param {(need: string) => boolean} isWanted
 */
export async function ensurePython(isWanted) {
  const packages = Object.entries(NEEDS)
    .filter(([name, need]) => isWanted(name) && !pythonFor(need))
    .flatMap(([, need]) => need.packages);
  if (packages.length > 0) await installPackages(packages);
}

/**
 * Debian's modules are only for its own Python, which need not be the first in PATH.
 * @param {{ modules: string, files?: string[] }} need
 */
function pythonFor({ modules, files = [] }) {
  if (!files.every(existsSync)) return undefined;
  return ["python3", "/usr/bin/python3"].find(
    (program) => spawnSync(program, ["-c", `import ${modules}`]).status === 0,
  );
}
