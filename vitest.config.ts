import { availableParallelism } from "node:os";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { defineConfig, type ViteUserConfig } from "vitest/config";
import { BROWSER, CHECKS, LONG, QUICK, TAGGED } from "./test/kinds.ts";
import { HANG_MS } from "./test/support/hang.ts";

/** What depends on how busy the machine is runs when all other tests have ended. */
const ALONE = /\/idle\/hog\.long/;
/** These run first, so that they cannot starve the tests that wait for real leases and processes. */
const COMPUTING = /^test\/(system\/(model|protocols|sim)|repo\/tidy)\//;
/** Folders whose `.long` files share processes too, which saves loading etask for each. */
const SHARING =
  /^test\/features\/(failure|fan-out|fleets|limits|queues|recovery|results|retention|workflows)\//;

/** Unit tests that depend on the path of a source file, or load it twice. */
const UNIT_OF_FILES = /^src\/.*\/(init-project|origin-modules|outside|unhandled-errors)\.test/;
/**
 * Unit tests load the sources, so they need no build. A run of all tests has a build anyway, and is
 * faster if they use its modules too. scripts/test.mjs sets the variable.
 */
const ON_SOURCES = process.env.ETASK_TESTS_BUILT ? UNIT_OF_FILES : /^src\//;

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

/** The options of files that share processes. */
const shared = {
  isolate: false,
  // Most of what a test in virtual time allocates is short-lived.
  execArgv: ["--min-semi-space-size=32", "--max-semi-space-size=64"],
  // With the interop, each use of a CommonJS package such as TypeScript goes through a proxy.
  deps: { interopDefault: false },
};

// Each process loads and optimizes etask again, so more of them cost more CPU time.
const cores = Math.min(6, availableParallelism());
const quick = { ...shared, ...phase(2, cores), tagsFilter: ["!long"] };
const tagged = { ...shared, ...phase(3, cores), tagsFilter: ["long"] };

/** A project whose tests load the sources. */
function onSources(name: string, include: readonly string[], options: object) {
  return { extends: true as const, test: { name, include: [...include], ...options } };
}

/** A project whose tests run compiled modules. */
function onModules(name: string, include: readonly string[], options: object) {
  const globalSetup = "test/support/compile.ts";
  return { ...onSources(name, include, { globalSetup, ...options }), plugins: [compiledModules] };
}

/** Two projects, because some of the files load the sources. */
function onEither(name: string, files: readonly string[], options: object) {
  const sources = files.filter((path) => ON_SOURCES.test(path));
  const others = files.filter((path) => !ON_SOURCES.test(path));
  return [onSources(`${name}-sources`, sources, options), onModules(name, others, options)];
}

function groupOf(path: string) {
  if (ALONE.test(path)) return "alone";
  if (COMPUTING.test(path)) return "computing";
  return SHARING.test(path) || !path.endsWith(".long.test.ts") ? "sharing" : "isolated";
}

function long(group: ReturnType<typeof groupOf>, options: object) {
  const files = LONG.filter((path) => groupOf(path) === group);
  return onModules(`long-${group}`, files, options);
}

export default defineConfig({
  plugins: [seededProperties],
  test: {
    testTimeout: HANG_MS,
    hookTimeout: HANG_MS,
    // Shorter, so that a poll can report what it has seen.
    expect: { poll: { timeout: HANG_MS * 0.75 } },
    retry: 0,
    // Later runs transform only the files that have changed.
    fsModuleCache: true,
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
      onSources("check", CHECKS, { ...shared, ...phase(1, 1) }),
      ...onEither("quick", QUICK, quick),
      ...onEither("long-tagged", TAGGED, tagged),
      long("computing", { ...shared, ...phase(3, cores), isolate: true }),
      onModules("browser", BROWSER, { isolate: false, ...phase(4, cores + 1) }),
      long("sharing", { ...shared, ...phase(5, 4) }),
      long("isolated", phase(5, 4)),
      long("alone", phase(6, 1)),
    ],
  },
});
