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
    // More than the smallest machines have cores, because many tests wait for leases and processes.
    // With all tests more of them compute.
    maxWorkers: extent(6, 4),
    // Only slow ones are worth a line of their own while the tests run.
    slowTestThreshold: 5_000,
    globalSetup: "test/support/compile.ts",
    runner: "vitest.runner.ts",
    projects: [
      {
        extends: true,
        test: { name: "unit", include: ["src/**/*.test.ts"], isolate: false },
      },
      {
        extends: true,
        plugins: [compiledModules],
        test: {
          name: "parts",
          include: ["test/**/*.test.ts"],
          exclude: [...configDefaults.exclude, LONG, BROWSER],
          isolate: false,
        },
      },
      {
        extends: true,
        plugins: [compiledModules],
        test: { name: "browser", include: [BROWSER], isolate: false },
      },
      {
        extends: true,
        plugins: [compiledModules],
        test: { name: "long", include: [LONG], exclude: [...configDefaults.exclude, ALONE] },
      },
      {
        extends: true,
        plugins: [compiledModules],
        test: { name: "alone", include: [ALONE], sequence: { groupOrder: 1 } },
      },
    ],
  },
});
