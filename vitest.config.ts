import { availableParallelism } from "node:os";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { configDefaults, defineConfig, type ViteUserConfig } from "vitest/config";
import { extent } from "./test/support/extent.ts";

/** What takes long, and so runs with `npm test -- --all` alone. */
const LONG = "test/**/*.long.test.ts";
/** What needs a browser; `npm test` leaves it out where there is none, and says so. */
const BROWSER = "test/**/*.browser.test.ts";
/** What depends on how busy the machine is runs when all other tests have ended. */
const ALONE = "test/idle/hog.long.test.ts";

/**
 * Folders whose tests only compute. They run first, beside lint and types, so that they cannot
 * starve the tests that wait for real leases and processes.
 */
const COMPUTING = "test/{model,protocols,sim,tidy}";
const PHASES = { computing: 1, waiting: 2, alone: 3 };

const ROOT = fileURLToPath(new URL(".", import.meta.url));

/**
 * The tests below `test/` run compiled modules. Their threads and processes start in a third of the
 * time that the sources need, which would be compiled for each of them.
 */
const compiledModules: NonNullable<ViteUserConfig["plugins"]>[number] = {
  name: "compiled-modules",
  enforce: "pre",
  resolveId(source, importer) {
    if (!source.startsWith(".") || importer === undefined) return null;
    const path = resolve(dirname(importer), source);
    if (!path.startsWith(`${ROOT}src/`)) return null;
    return path.replace(`${ROOT}src/`, `${ROOT}.cache/modules/`).replace(/\.ts$/, ".js");
  },
};

/** Property tests try the same in each run. */
const seededProperties: NonNullable<ViteUserConfig["plugins"]>[number] = {
  name: "seeded-properties",
  enforce: "pre",
  resolveId(source, importer) {
    const seeded = `${ROOT}test/support/fast-check.ts`;
    return source === "fast-check" && importer !== seeded ? seeded : null;
  },
};

const computing = {
  sequence: { groupOrder: PHASES.computing },
  maxWorkers: availableParallelism(),
  // Most of what a simulation allocates is short-lived.
  execArgv: ["--min-semi-space-size=32", "--max-semi-space-size=64"],
  // With the interop, each use of TypeScript's API goes through a proxy.
  deps: { interopDefault: false },
};

const waiting = {
  sequence: { groupOrder: PHASES.waiting },
  // More than the smallest machines have cores. The long tests start more processes each.
  maxWorkers: extent(6, 4),
};

/** A project for tests below `test/`. */
function project(name: string, include: string[], exclude: string[], options: object) {
  const test = { name, include, exclude: [...configDefaults.exclude, ...exclude], ...options };
  return { extends: true as const, plugins: [compiledModules], test };
}

export default defineConfig({
  plugins: [seededProperties],
  test: {
    // For what hangs: on a busy machine anything else may take ten times as long as it should.
    testTimeout: 120_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: 30_000 } },
    retry: 0,
    // What was compiled already is for Node to load.
    server: { deps: { external: [/\/\.cache\/(modules|programs)\//] } },
    // What handlers and workers say is of interest where a test fails.
    silent: "passed-only",
    // Only slow ones are worth a line of their own while the tests run.
    slowTestThreshold: 5_000,
    globalSetup: "test/support/compile.ts",
    runner: "vitest.runner.ts",
    projects: [
      project("computing", [`${COMPUTING}/*.test.ts`], [LONG], { ...computing, isolate: false }),
      project("long-computing", [`${COMPUTING}/*.long.test.ts`], [], computing),
      {
        extends: true,
        test: { name: "unit", include: ["src/**/*.test.ts"], ...waiting, isolate: false },
      },
      project("parts", ["test/**/*.test.ts"], [LONG, BROWSER, `${COMPUTING}/*`], {
        ...waiting,
        isolate: false,
      }),
      project("browser", [BROWSER], [], { ...waiting, isolate: false }),
      project("long", [LONG], [ALONE, `${COMPUTING}/*`], waiting),
      project("alone", [ALONE], [], { sequence: { groupOrder: PHASES.alone } }),
    ],
  },
});
