// Remembers what has passed, so that a run with `--resume` does not repeat it.
//
// A pass is an empty file in .cache/passes. Its name is a hash of all that the verdict depends on:
// the version of Node, our variables, every file that is no test, and the test files in question.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../setup.mjs";

const FOLDER = join(ROOT, ".cache/passes");
const TEST_FILE = /^(src|test)\/.*\.test\.ts$/;
/** These tests check the style of all others. */
const READS_ALL_TESTS = /^test\/repo\/tidy\//;

/** For a run that does not resume. */
export const NO_PASSES = {
  ofCommand: () => NEVER_PASSED,
  ofTestFile: () => NEVER_PASSED,
};
const NEVER_PASSED = { exists: () => false, record() {}, forget() {} };

/** The passes that count for the files as they are now. */
export function readPasses() {
  const files = listFiles().map(readFile);
  const tests = files.filter(({ path }) => TEST_FILE.test(path));
  const sources = files.filter(({ path }) => !TEST_FILE.test(path));
  const common = hashOf(JSON.stringify([process.version, ourVariables(), sources.map(versionOf)]));

  function passOf(name, inputs) {
    const mark = join(FOLDER, hashOf(JSON.stringify([common, name, inputs.map(versionOf)])));
    return {
      exists: () => existsSync(mark),
      record() {
        // After an edit during the run, it is unknown which version has passed.
        if ([...sources, ...inputs].some(hasChanged)) return;
        mkdirSync(FOLDER, { recursive: true });
        writeFileSync(mark, "");
      },
      forget: () => rmSync(mark, { force: true }),
    };
  }

  /** A test file depends on itself, and on those that it names, because it may run them. */
  function inputsOf(path) {
    if (READS_ALL_TESTS.test(path)) return tests;
    const named = readFileSync(join(ROOT, path), "utf8").match(/[\w/.-]+\.test\.ts/g) ?? [];
    return tests.filter((test) => test.path === path || named.includes(test.path));
  }

  return {
    ofCommand: (args, { readsTests = false } = {}) => passOf(args, readsTests ? tests : []),
    ofTestFile: (project, path) => passOf([project, path], inputsOf(path)),
  };
}

/** All files that git does not ignore, whether or not they are committed. */
function listFiles() {
  const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
  const list = execFileSync("git", args, { cwd: ROOT, encoding: "utf8", maxBuffer: 2 ** 26 });
  return list
    .split("\0")
    .filter((path) => statOf(path)?.isFile())
    .sort();
}

function readFile(path) {
  const { mtimeMs, mode } = statOf(path);
  return { path, mtimeMs, mode, hash: hashOf(readFileSync(join(ROOT, path))) };
}

function versionOf({ path, mode, hash }) {
  return [path, mode, hash];
}

function hasChanged({ path, mtimeMs }) {
  return statOf(path)?.mtimeMs !== mtimeMs;
}

/** They choose seeds and servers. A waiver changes no pass, because omitted tests get none. */
function ourVariables() {
  return Object.entries(process.env)
    .filter(([name]) => name.startsWith("ETASK_") && name !== "ETASK_WAIVE")
    .sort();
}

function statOf(path) {
  return statSync(join(ROOT, path), { throwIfNoEntry: false });
}

function hashOf(data) {
  return createHash("sha256").update(data).digest("hex");
}
