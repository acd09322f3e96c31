// `npm test`: the quick tests. test/kinds.ts says which tests are of which kind.
//
//   npm test -- PATH…          only the tests there, of any kind
//   npm test -- --long         the long tests of CI; tests/ci-set.mjs chooses them
//   npm test -- --chaos        a storm of real faults
//   npm test -- --all          the quick and all long tests, with all seeds and server versions
//   npm test -- --all --chaos  all storms
//   npm test -- --resume       omits what an earlier run with this flag has passed
//   npm test -- --measure      all long tests, or those of PATH…; records their CPU time
//   npm test -- --coverage     also reports which lines have run
//
// Other arguments go to Vitest. `--reporter=default` shows the output of failed tests.
import { mkdirSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { buildIfStale } from "./build.mjs";
import { reportCoverage } from "./coverage.mjs";
import { judgeGuards } from "./guards/refusals.mjs";
import { markGuards } from "./guards/sites.mjs";
import { Refusal, ROOT } from "./setup.mjs";
import { recordCpuSeconds, runsInCi } from "./tests/ci-set.mjs";
import { judgeMissing } from "./tests/missing.mjs";
import { NO_PASSES, readPasses } from "./tests/passes.mjs";
import { runAndReport, timed } from "./tests/report.mjs";
import { prepareLong, prepareQuick } from "./tests/servers.mjs";
import { runStorms } from "./tests/storms.mjs";
import { runVitest } from "./tests/vitest.mjs";

const FLAGS = ["--all", "--long", "--chaos", "--coverage", "--resume", "--measure"];
const COVERAGE = join(ROOT, "coverage");
const NOT_QUICK =
  "lint and types (npm run check); browsers and the long tests (npm test -- --long)";
const NOT_IN_CI = "the heaviest test files (npm test -- FOLDER, or .ci/run release)";

await runAndReport(async () => {
  const plan = await planOf(process.argv.slice(2));
  const missing = plan.needsBuild ? await timed("setup", () => prepare(plan)) : [];
  // Read by test/support/extent.ts.
  if (plan.isRelease && !plan.hasStorms) process.env.ETASK_TESTS = "all";
  const passes = plan.resume ? readPasses() : NO_PASSES;
  const results = plan.hasStorms
    ? await timed("storms", () => runStorms(plan, passes))
    : [await timed("tests", () => runTests(plan, passes))];
  missing.push(...results.flatMap((each) => each.missing ?? []));
  return [judgeMissing(missing, { isStrict: plan.isStage }), ...results];
});

/** What the arguments ask for. */
async function planOf(args) {
  const [all, long, chaos, coverage, resume, measure] = FLAGS.map((flag) => args.includes(flag));
  const { parseCLI } = await import("vitest/node");
  const rest = args.filter((arg) => !FLAGS.includes(arg));
  const { filter, options } = parseCLI(["vitest", "run", ...rest]);
  if (resume || measure) refuseOptions(resume ? "--resume" : "--measure", rest);
  if (measure && all) throw new Refusal("--measure records what a file costs in CI. Omit --all.");
  const hasPaths = filter.length > 0;
  const isOfSources = (path) => /^(src|test\/repo\/tidy)(\/|$)/.test(relative(ROOT, path));
  const isStage = all || long || chaos || measure;
  const hasQuick = !long && !measure;
  return {
    filter,
    options,
    coverage,
    resume,
    measure,
    isRelease: all,
    // A long stage installs what it needs, and fails without it.
    isStage,
    isCiSet: long && !all && !measure && !hasPaths,
    hasChecks: hasPaths && hasQuick,
    hasQuick,
    hasLong: isStage || hasPaths,
    hasStorms: chaos,
    needsBuild: chaos || coverage || !hasPaths || !filter.every(isOfSources),
  };
}

/** With an option such as `-t`, a part of a file would be recorded as the whole. */
function refuseOptions(flag, args) {
  const option = args.find((arg) => arg.startsWith("-") && !arg.startsWith("--reporter"));
  if (option) throw new Refusal(`${flag} records whole test files. Omit ${option}.`);
}

/** Returns what is missing on this system, so that not everything can be tried. */
async function prepare(plan) {
  const servers = plan.hasLong ? prepareLong(plan) : prepareQuick();
  const [missing] = await Promise.all([servers, buildIfStale()]);
  markGuards();
  // Read by vitest.config.ts.
  process.env.ETASK_TESTS_BUILT = "1";
  return missing;
}

async function runTests(plan, passes) {
  const { filter, options, coverage, measure, isCiSet, hasChecks, hasQuick, hasLong } = plan;
  // Read by vitest.runner.ts.
  if (measure) process.env.ETASK_TESTS_MEASURE = "1";
  if (coverage) {
    rmSync(COVERAGE, { recursive: true, force: true });
    mkdirSync(COVERAGE);
    process.env.ETASK_TESTS_COVERAGE = COVERAGE;
  }
  const projects = [
    ...(hasChecks ? ["check"] : []),
    ...(hasQuick ? ["quick*"] : []),
    ...(hasLong ? ["long*", "browser"] : []),
  ];
  const listsSlowest = hasLong && filter.length === 0;
  const selects = isCiSet ? runsInCi : undefined;
  // With `-t`, only a part of each file runs, and unit tests on the sources count no guards.
  const recordsRefusals = plan.needsBuild && options.testNamePattern === undefined;
  const run = { projects, filter, selects, passes, options, listsSlowest, recordsRefusals };
  const result = await runVitest(run);
  if (recordsRefusals && filter.length === 0) result.failures.push(...untestedGuards(plan, result));
  if (coverage) reportCoverage(COVERAGE);
  if (measure) recordCpuSeconds(result.cpuSeconds ?? []);
  const untried = [...(hasLong ? [] : [NOT_QUICK]), ...(isCiSet ? [NOT_IN_CI] : [])];
  return { ...result, untried };
}

/** A test that has failed or was omitted would make its guards look untested. */
function untestedGuards({ hasQuick, hasLong }, { failures, missing = [] }) {
  if (failures.length > 0) return [];
  const hasPostgres = hasLong && missing.length === 0;
  return [...(hasQuick ? judgeGuards("quick") : []), ...(hasPostgres ? judgeGuards("long") : [])];
}
