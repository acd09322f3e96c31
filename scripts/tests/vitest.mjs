// Runs projects of vitest.config.ts, with a short output.
import { relative } from "node:path";
import { recordRefusals } from "../guards/refusals.mjs";
import { ROOT, say } from "../setup.mjs";
import { NO_PASSES } from "./passes.mjs";

/** Test files between two progress messages. */
const PROGRESS_STEP = 100;
const SLOWEST = 10;
const SKIPS_ITSELF = "This test calls skip(). Throw a MissingProgram, which a caller must waive.";

/**
 * Runs the files of `projects` that match `filter` and `selects`, unless they are among `passes`.
 * `options` are Vitest's. With `listsSlowest`, it ends with the files that took longest. With
 * `isSilent`, it prints nothing.
 */
export async function runVitest(run) {
  const { projects, filter = [], selects = () => true, passes = NO_PASSES, options = {} } = run;
  // As an option, it would replace the phases of the projects. Read by vitest.config.ts.
  const { sequence = {}, reporter = [], ...others } = options;
  process.env.ETASK_TESTS_SEQUENCE = JSON.stringify(sequence);
  // Also in place of "production", where the programs of the tests would get no default store.
  process.env.NODE_ENV = "test";
  const passOf = (file) => passes.ofTestFile(file.project.name, nameOf(file));
  const recorder = createRecorder(passOf, run.recordsRefusals);
  const { createVitest } = await import("vitest/node");
  const vitest = await createVitest({
    project: projects,
    reporters: [recorder, ...(run.isSilent ? [] : [createProgress()]), ...[reporter].flat()],
    onUnhandledError: recorder.onUnhandledError,
    ...others,
    watch: false,
  });
  try {
    await vitest.standalone();
    const found = await vitest.getRelevantTestSpecifications(filter);
    const selected = found.filter((file) => selects(nameOf(file)));
    if (selected.length === 0) return { failures: ["vitest: there are no such tests"] };
    const due = selected.filter((file) => !passOf(file).exists());
    const earlier = selected.length - due.length;
    if (earlier > 0) say(`passed earlier: ${earlier} of ${selected.length} test files`);
    if (due.length > 0) await vitest.runTestSpecifications(due, true);
    if (run.listsSlowest) listSlowest(vitest.state.getTestModules());
    return resultOf(vitest.state);
  } finally {
    await vitest.close();
  }
}

function resultOf(state) {
  const files = state.getTestModules();
  const unhandled = state.getUnhandledErrors();
  return {
    passed: files.flatMap((file) => [...file.children.allTests("passed")]).length,
    failures: [
      ...files.flatMap(failuresOf),
      ...unhandled.map((error) => `outside of all tests: ${error.stack ?? error.message}`),
    ],
    missing: files.flatMap(missingOf),
    errors: files.flatMap(errorsOf),
    cpuSeconds: files.filter(hasPassed).map((file) => [nameOf(file), file.meta().cpuSeconds]),
  };
}

/**
 * Records each file that passes at once, because the run may be interrupted. Vitest reports a file
 * as passed despite an unhandled error, whose cause may be any file that shares its process.
 */
function createRecorder(passOf, recordsRefusals) {
  let due = [];
  const suspects = new Set();
  return {
    onTestRunStart: (files) => {
      due = files;
    },
    onTestModuleEnd: (file) => {
      if (!hasPassed(file) || suspects.has(file.moduleId)) return;
      // Before the pass, because a run that resumes will not repeat this file.
      if (recordsRefusals) recordRefusals(`${file.project.name} ${nameOf(file)}`, refusalsOf(file));
      passOf(file).record();
    },
    onUnhandledError: ({ VITEST_TEST_PATH: path }) => {
      const running = due.filter(({ moduleId }) => moduleId === path);
      for (const file of due.filter((each) => running.some((one) => mayShareProcess(one, each)))) {
        suspects.add(file.moduleId);
        passOf(file).forget();
      }
    },
  };
}

function mayShareProcess(one, other) {
  return one === other || (one.project === other.project && !one.project.config.isolate);
}

/** In a file with tags, all tests may belong to the other project. */
function hasPassed(file) {
  const hasEnded = ["passed", "skipped"].includes(file.state());
  return hasEnded && failuresOf(file).length === 0 && missingOf(file).length === 0;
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
  const skipping = [...file.children.allTests()].filter(({ task }) => task.result?.pending);
  return [
    ...skipping.map((test) => describe(test, [{ message: SKIPS_ITSELF }])),
    ...tests.map((test) => describe(test, test.result().errors)),
    ...suites.map((suite) => describe(suite, suite.errors())),
  ];
}

/** The first error of each failed test. */
function errorsOf(file) {
  return [...file.children.allTests("failed")].map((test) => {
    return { file: nameOf(file), test: test.fullName, message: test.result().errors[0].message };
  });
}

/** vitest.runner.ts notes the guards that have refused commits in a test. */
function refusalsOf(file) {
  return [...file.children.allTests("passed")]
    .map((test) => ({ file: nameOf(file), test: test.fullName, refusals: test.meta().refusals }))
    .filter(({ refusals }) => refusals !== undefined);
}

/** vitest.runner.ts notes the program that a test or a suite lacks. */
function missingOf(file) {
  const tasks = [file, ...file.children.allSuites(), ...file.children.allTests()];
  return tasks.flatMap((task) => task.meta().missing ?? []);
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
