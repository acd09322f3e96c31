// Runs projects of vitest.config.ts, with a short output.
import { relative } from "node:path";
import { ROOT, say } from "../setup.mjs";

/** Test files between two progress messages. */
const PROGRESS_STEP = 100;
const SLOWEST = 10;

/** `options` are Vitest's. With `listsSlowest`, it ends with the files that took longest. */
export async function runVitest({ projects, filter = [], options = {}, listsSlowest }) {
  // As an option, it would replace the phases of the projects. Read by vitest.config.ts.
  const { sequence = {}, reporter = [], ...others } = options;
  process.env.ETASK_TESTS_SEQUENCE = JSON.stringify(sequence);
  const { startVitest } = await import("vitest/node");
  const vitest = await startVitest("test", filter, {
    project: projects,
    reporters: [createProgress(), ...[reporter].flat()],
    ...others,
  });
  const files = vitest.state.getTestModules();
  const results = files.flatMap((file) => [...file.children.allTests()].map((it) => it.result()));
  const failures = [
    ...files.flatMap(failuresOf),
    ...vitest.state.getUnhandledErrors().map((error) => `outside of all tests: ${error.stack}`),
  ];
  await vitest.close();
  if (files.length === 0) failures.push("vitest: there are no such tests");
  if (listsSlowest) listSlowest(files);
  const passed = results.filter(({ state }) => state === "passed").length;
  return { passed, failures, untried: files.flatMap(untriedOf) };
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
      if (ended % PROGRESS_STEP === 0) say(`${ended} of ${total} test files have ended`);
    },
  };
}

/** A file that could not be loaded counts as one failure, and so does a suite whose hook threw. */
function failuresOf(file) {
  const tests = [...file.children.allTests("failed")];
  const suites = [file, ...file.children.allSuites()].filter((each) => each.errors().length > 0);
  const describe = ({ fullName = "" }, errors) => `${nameOf(file)}: ${fullName}\n${textOf(errors)}`;
  return [
    ...tests.map((test) => describe(test, test.result().errors)),
    ...suites.map((suite) => describe(suite, suite.errors())),
  ];
}

/** vitest.runner.ts notes the program that a test or a suite lacks. */
function untriedOf(file) {
  return [file, ...file.children.allSuites(), ...file.children.allTests()]
    .map(({ task }) => task.result?.note)
    .filter(Boolean)
    .map((note) => `${nameOf(file)}; ${note}`);
}

/** Errors with their differences, and with the part of their stacks that is in our code. */
function textOf(errors = []) {
  return errors
    .flatMap(({ message, stack = "", diff = "" }) => {
      const frames = stack.split("\n").filter((line) => /^\s+at (?!.*node_modules)/.test(line));
      return [message, diff, ...frames];
    })
    .filter(Boolean)
    .join("\n");
}

function listSlowest(files) {
  const msOf = (file) => file.diagnostic().duration;
  say("The slowest files:");
  for (const file of files.toSorted((a, b) => msOf(b) - msOf(a)).slice(0, SLOWEST)) {
    say(`${(msOf(file) / 1_000).toFixed(1).padStart(6)} s  ${nameOf(file)}`);
  }
}

function nameOf(file) {
  return relative(ROOT, file.moduleId);
}
