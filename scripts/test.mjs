// `npm test`: lint, types and the quick tests. CONTRIBUTING.md says which tests are quick.
//
//   npm test -- PATH…       only the tests there, the long ones too; no lint and no types
//   npm test -- --long      only what the quick run leaves out or runs at a smaller size
//   npm test -- --chaos     only the storms of real faults on each kind of store
//   npm test -- --all       everything, at full size
//   npm test -- --coverage  also reports which lines have run
//
// Other arguments go to vitest.
//
// The last line is `N passed, N failed`, where lint, types and each kind of store count as one
// test. Before it, failures are listed once more, and so are tests that could not run here.
import { spawn } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { ensureBrowser, findBrowser } from "./browser.mjs";
import { buildIfStale } from "./build.mjs";
import { reportCoverage } from "./coverage.mjs";
import { hasPackages, MissingProgram } from "./debian.mjs";
import { filesWithLongTests } from "./long-tests.mjs";
import { ensurePostgres, ensurePostgres18, findPostgres } from "./postgres.mjs";
import { complain, ensureInstalled, Refusal, ROOT, run, say } from "./setup.mjs";

const ETCD_LINES = ["3.4", "3.5", "next"];
const FLAGS = ["--all", "--long", "--chaos", "--coverage"];
const COVERAGE = join(ROOT, "coverage");
const SLOWEST = 10;
/** Lines of a storm's findings that are repeated at the end. */
const FINDINGS_MAX = 20;
const FINDING_LENGTH_MAX = 300;
/** Test files between two progress messages. */
const PROGRESS_STEP = 20;
/** The commit of 0.5.0, whose processes share a store with ours during a deploy. */
const PREVIOUS_RELEASE = "cfc0747b";
/** Runs of chaos/main.ts, on each kind of store. Half of the processes run the `older` version. */
const STORMS = [
  { members: "embedded", older: PREVIOUS_RELEASE },
  { members: "1", older: PREVIOUS_RELEASE },
  { members: "3" },
  { members: "postgres", older: PREVIOUS_RELEASE },
  { members: "postgres-managed" },
  { members: "postgres", restores: "10" },
  { members: "1", restores: "5" },
];
const STORM = ["--duration", "60s", "--seed", "9"];

async function main() {
  let passed = 0;
  let failures = [];
  let untried = [];
  try {
    await ensureInstalled();
    const plan = await planOf(process.argv.slice(2));
    if (plan.needsServers) untried = await timed("setup", () => prepare(plan.isFullSize));
    // Lint and types run beside the first phase of the tests, which only computes.
    const ended = await Promise.all([
      ...(plan.hasTests ? [timed("tests", () => runTests(plan))] : []),
      ...(plan.hasChecks ? startChecks() : []),
    ]);
    if (plan.hasStorms) ended.push(await timed("chaos", runStorms));
    passed = ended.reduce((sum, each) => sum + each.passed, 0);
    failures = ended.flatMap((each) => each.failures);
  } catch (error) {
    complain(error);
    failures = ["the run itself: see above"];
  }
  for (const what of untried) say(`not all tried: ${what}`);
  for (const failure of failures) say(`FAILED ${failure}`);
  say(`${passed} passed, ${failures.length} failed`);
  process.exit(failures.length > 0 ? 1 : 0);
}

/** What the arguments ask for. */
async function planOf(args) {
  const [all, long, chaos, coverage] = FLAGS.map((flag) => args.includes(flag));
  const { parseCLI } = await import("vitest/node");
  const rest = args.filter((arg) => !FLAGS.includes(arg));
  const { filter, options } = parseCLI(["vitest", "run", ...rest]);
  const hasPaths = filter.length > 0;
  const isFiltered = hasPaths || options.testNamePattern !== undefined;
  const isOfSources = (path) => /^(src|test\/repo\/tidy)(\/|$)/.test(relative(ROOT, path));
  return {
    filter: long && !all && !hasPaths ? filesWithLongTests() : filter,
    options,
    coverage,
    isFullSize: all || long || chaos,
    hasTests: all || long || isFiltered || coverage || !chaos,
    hasLongTests: all || long || chaos || hasPaths,
    hasChecks: !isFiltered && (all || !(long || chaos)),
    hasStorms: chaos || (all && !isFiltered),
    needsServers: chaos || coverage || !hasPaths || !filter.every(isOfSources),
  };
}

function startChecks() {
  // Each further checker repeats much of the work of the first.
  const tsc = ["typescript/bin/tsc", "--checkers", "1", "--noEmit", "-p"];
  return [
    check("lint", "@biomejs/biome/bin/biome", "check", "."),
    check("types", ...tsc, "tsconfig.json"),
    check("types of the page", ...tsc, "web/tsconfig.json"),
  ];
}

/** Returns what is missing on this system, so that not everything can be tried. */
async function prepare(all) {
  // Once for all test files, because apt locks its package lists.
  if (all && hasPackages()) await ensureBrowser();
  if (all) await ensurePostgres();
  // If the download fails, the run goes on and lists 18 as not tried.
  if (all) await ensurePostgres18().catch(complain);
  const building = buildIfStale();
  const missing = [...(await Promise.all(ETCD_LINES.map(lookForServer))), lookForPostgres()];
  if (all) missing.push(lookForPostgres("postgres", 18), lookForPostgres("pgbouncer"));
  await building;
  // Read by vitest.config.ts.
  process.env.ETASK_TESTS_BUILT = "1";
  if (findBrowser()) return missing.flat();
  const how = hasPackages() ? "apt-get install chromium" : "install Chrome or Chromium";
  return [...missing.flat(), `a browser is missing; ${how}`];
}

async function lookForServer(line) {
  const { findEtcd, variable } = await import("./etcd.mjs");
  try {
    const { etcd, version } = await findEtcd(line);
    say(`etcd ${version}: ${etcd}`);
    return [];
  } catch (error) {
    if (!(error instanceof MissingProgram)) {
      throw new Refusal(`The tests need an etcd ${line} server.\n${error.message}`);
    }
    // So that no test looks again, and those on any store take another one.
    process.env[variable(line)] = "none";
    return [error.message];
  }
}

function lookForPostgres(program, version) {
  try {
    say(`PostgreSQL: ${findPostgres(program, version).file}`);
    return [];
  } catch (error) {
    return [error.message];
  }
}

/** Runs a package's program in parallel to the tests, and shows its output if it fails. */
async function check(what, script, ...args) {
  const { code, said } = await listen([`node_modules/${script}`, ...args]);
  if (code === 0) return { passed: 1, failures: [] };
  return { passed: 0, failures: [`${what}:\n${said}`] };
}

/** Runs a program with this version of Node; resolves to its exit code and its output. */
async function listen(args, hear = () => {}) {
  const said = [];
  const child = spawn(process.execPath, args, { cwd: ROOT });
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => {
      said.push(text);
      hear(text);
    });
  }
  const code = await new Promise((resolve) => child.once("close", resolve));
  return { code, said: String(Buffer.concat(said)) };
}

async function runTests({ filter, options, coverage, isFullSize, hasLongTests }) {
  // Read by test/support/extent.ts.
  if (isFullSize) process.env.ETASK_TESTS = "all";
  if (coverage) {
    rmSync(COVERAGE, { recursive: true, force: true });
    mkdirSync(COVERAGE);
    process.env.ETASK_TESTS_COVERAGE = COVERAGE;
  }
  // As an option, it would replace the phases of the projects. Read by vitest.config.ts.
  const { sequence = {}, ...others } = options;
  process.env.ETASK_TESTS_SEQUENCE = JSON.stringify(sequence);
  const { startVitest } = await import("vitest/node");
  const browser = findBrowser() ? ["browser"] : [];
  const long = hasLongTests ? ["long*", "alone"] : [];
  const vitest = await startVitest("test", filter, {
    project: ["sources", "quick", ...browser, ...long],
    reporters: ["default", createProgress()],
    ...(!hasLongTests && { tagsFilter: ["!long"] }),
    ...others,
  });
  const files = vitest.state.getTestModules();
  const tests = files.flatMap((file) => [...file.children.allTests()]);
  const failures = [
    ...files.flatMap(failuresOf),
    ...vitest.state.getUnhandledErrors().map((error) => `outside of all tests: ${error.stack}`),
  ];
  await vitest.close();
  if (files.length === 0) failures.push("vitest: there are no such tests");
  sayWhatIsSlow(tests);
  if (coverage) reportCoverage(COVERAGE);
  for (const test of tests) {
    const { state, note } = test.result();
    if (state === "skipped" && note) say(`not tried: ${test.fullName}; ${note}`);
  }
  return { passed: tests.filter((test) => test.result().state === "passed").length, failures };
}

/** For people who watch the log: prints failures at once, and now and then the progress. */
function createProgress() {
  let [ended, total] = [0, 0];
  return {
    onTestRunStart: (files) => {
      total = files.length;
    },
    onTestModuleEnd: (file) => {
      for (const failure of failuresOf(file)) say(`failed: ${failure}`);
      ended += 1;
      if (ended % PROGRESS_STEP === 0) say(`${ended} of ${total} files of tests have ended`);
    },
  };
}

/** A file that could not be loaded counts as one failure. */
function failuresOf(file) {
  const name = relative(ROOT, file.moduleId);
  const failed = [...file.children.allTests("failed")].map(
    (test) => `${name}: ${test.fullName}\n${textOf(test.result().errors)}`,
  );
  const errors = file.errors();
  return errors.length > 0 ? [...failed, `${name}: ${textOf(errors)}`] : failed;
}

/** Errors with the part of their stacks that is in our code. */
function textOf(errors = []) {
  const lines = errors.flatMap(({ message, stack }) => (stack ?? message).split("\n"));
  return lines.filter((line) => !line.includes("node_modules")).join("\n");
}

function sayWhatIsSlow(tests) {
  const slowest = tests
    .map((test) => ({ test, ms: test.diagnostic()?.duration ?? 0 }))
    .sort((a, b) => b.ms - a.ms)
    .slice(0, SLOWEST);
  say("The slowest tests:");
  for (const { test, ms } of slowest) {
    const seconds = (ms / 1_000).toFixed(1).padStart(6);
    say(`${seconds} s  ${relative(ROOT, test.module.moduleId)}: ${test.fullName}`);
  }
}

/** Continues after a failure, because the other kinds of store may be fine. */
async function runStorms() {
  const failures = [];
  let passed = 0;
  for (const { members, older, restores } of STORMS) {
    const storm = ["--members", members];
    const missing = missingFor(members);
    if (missing) {
      say(`not tried: the storm with ${storm.join(" ")}; ${missing}`);
      continue;
    }
    const known = older && (await run("git", ["cat-file", "-e", `${older}^{commit}`])) === 0;
    if (older && !known) say(`This clone lacks commit ${older}: a storm has no older processes.`);
    const beside = known ? ["--beside", older] : [];
    const kind = restores ? ["restores", "--times", restores] : [...beside, ...STORM];
    const program = ["chaos/main.ts", ...storm, ...kind];
    const show = (text) => process.stdout.write(text);
    const { code, said } = await listen(["--import", "tsx", ...program], show);
    if (code === 0) passed += 1;
    else failures.push(`${program.join(" ")}\n${findingsIn(said)}`);
  }
  return { passed, failures };
}

/** Says which server a storm needs that is not here, if any. */
function missingFor(members) {
  if (members === "embedded") return undefined;
  if (members.startsWith("postgres")) return lookForPostgres()[0];
  // The others use several release lines of etcd.
  const lines = Object.entries(process.env).filter(([name]) => name.startsWith("ETASK_ETCD_"));
  return lines.some(([, path]) => path === "none") ? "an etcd is missing" : undefined;
}

/** The findings of a storm, or its last output: a log may keep only its end, in short lines. */
function findingsIn(said) {
  const lines = said.trimEnd().split("\n");
  const found = lines.findLastIndex((line) => line.endsWith("findings:"));
  return lines
    .slice(found === -1 ? -FINDINGS_MAX : found)
    .slice(0, FINDINGS_MAX)
    .map((line) => line.slice(0, FINDING_LENGTH_MAX))
    .join("\n");
}

async function timed(what, action) {
  const start = performance.now();
  const result = await action();
  say(`${what}: ${((performance.now() - start) / 1_000).toFixed(1)} s`);
  return result;
}

await main();
