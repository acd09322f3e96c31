// `npm run check`: lint, types, and the style of the code and the manual.
import { buildIfStale } from "./build.mjs";
import { listen, runAndReport } from "./tests/report.mjs";
import { runVitest } from "./tests/vitest.mjs";

// Each further checker repeats much of the work of the first.
const TSC = ["typescript/bin/tsc", "--checkers", "1", "--noEmit", "-p"];

await runAndReport(async () => {
  // The examples and benchmarks import the types of the built package.
  await buildIfStale();
  return Promise.all([
    check("lint", "@biomejs/biome/bin/biome", "check", "."),
    check("types", ...TSC, "tsconfig.json"),
    check("types of the page", ...TSC, "web/tsconfig.json"),
    runVitest({ projects: ["check"] }),
  ]);
});

/** Runs a package's program, which counts as one test. */
async function check(what, script, ...args) {
  const { code, said } = await listen([`node_modules/${script}`, ...args]);
  return code === 0 ? { passed: 1 } : { failures: [`${what}:\n${said}`] };
}
