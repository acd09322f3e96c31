import { availableParallelism } from "node:os";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { configDefaults, defineConfig, type ViteUserConfig } from "vitest/config";
import { extent } from "./test/support/extent.ts";

/** Repetitions and large sizes, which `npm test` leaves out. */
const LONG = "test/**/*.long.test.ts";
/** What needs a browser; `npm test` leaves it out where there is none, and says so. */
const BROWSER = "test/**/*.browser.test.ts";
/** What depends on how busy the machine is runs when all other tests have ended. */
const ALONE = "test/features/idle/hog.long.test.ts";

/**
 * Folders whose long tests only compute. They run first, so that they cannot starve the tests that
 * wait for real leases and processes.
 */
const COMPUTING = "test/{system/model,system/protocols,system/sim,repo/tidy}";
/** At full size, the quick files of the simulation compute for minutes too. */
const SIMULATING = extent([], ["test/system/sim/*.test.ts"]);
/** Long tests that share processes as the quick ones do, which saves loading etask for each. */
const SHARED = "failure,fan-out,fleets,limits,queues,recovery,results,retention,workflows";
const SHARING = `test/features/{${SHARED}}/*.long.test.ts`;
/** They parse all sources, in a process of their own, beside lint and types. */
const TIDY = "test/{repo/tidy/*,system/compat/user-types}.test.ts";

const UNIT = "src/**/*.test.ts";
/** Unit tests that depend on the path of a source file, or load it twice. */
const UNIT_OF_FILES = "src/**/{init-project,origin-modules,outside,strays}.test.ts";
/**
 * Unit tests load the sources, so they need no build. A run of all tests has a build anyway, and is
 * faster if they use its modules too. scripts/test.mjs sets the variable.
 */
const ON_SOURCES = process.env.ETASK_TESTS_BUILT ? UNIT_OF_FILES : UNIT;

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
    if (!path.startsWith(`${ROOT}src/`) || path.endsWith(".test.ts")) return null;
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

function phase(groupOrder: number, maxWorkers: number) {
  return { sequence: { groupOrder }, maxWorkers };
}

// Each process loads and optimizes etask again, so more of them cost more CPU time.
const quick = { ...phase(2, Math.min(6, availableParallelism() + 1)), isolate: false };
const computing = phase(3, availableParallelism());
const waiting = phase(5, 4);

/** A project whose tests run compiled modules. */
function project(name: string, include: string[], exclude: string[], options: object) {
  const test = {
    name,
    include,
    exclude: [...configDefaults.exclude, ...exclude],
    globalSetup: "test/support/compile.ts",
    ...options,
  };
  return { extends: true as const, plugins: [compiledModules], test };
}

/** Most of what a test in virtual time allocates is short-lived. */
const execArgv = ["--min-semi-space-size=32", "--max-semi-space-size=64"];
/** With the interop, each use of a CommonJS package such as TypeScript goes through a proxy. */
const deps = { interopDefault: false };

export default defineConfig({
  plugins: [seededProperties],
  test: {
    // For what hangs: on a busy machine anything else may take ten times as long as it should.
    testTimeout: 120_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: 30_000 } },
    retry: 0,
    sequence: JSON.parse(process.env.ETASK_TESTS_SEQUENCE ?? "{}"),
    // What was compiled already is for Node to load.
    server: { deps: { external: [/\/\.cache\/(modules|programs)\//] } },
    // What handlers and workers say is of interest where a test fails.
    silent: "passed-only",
    // Only slow ones are worth a line of their own while the tests run.
    slowTestThreshold: 5_000,
    tags: [{ name: "long", description: "A repetition or a large size in a quick file." }],
    runner: "vitest.runner.ts",
    projects: [
      {
        extends: true,
        test: {
          name: "sources",
          include: [ON_SOURCES, TIDY],
          exclude: [LONG],
          ...phase(1, 1),
          isolate: false,
          execArgv,
          deps,
        },
      },
      project(
        "quick",
        [UNIT, "test/**/*.test.ts"],
        [ON_SOURCES, TIDY, LONG, BROWSER, ...SIMULATING],
        {
          ...quick,
          execArgv,
          deps,
        },
      ),
      project("browser", [BROWSER], [], quick),
      project("long-computing", [`${COMPUTING}/*.long.test.ts`, ...SIMULATING], [], {
        ...computing,
        execArgv,
        deps,
      }),
      project("long-sharing", [SHARING], [], { ...phase(4, 4), isolate: false, execArgv }),
      project("long", [LONG], [ALONE, SHARING, `${COMPUTING}/*`], waiting),
      project("alone", [ALONE], [], phase(6, 1)),
    ],
  },
});
