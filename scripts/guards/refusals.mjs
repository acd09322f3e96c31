// Remembers which guards have refused a commit in which tests, and reports those that have not.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../setup.mjs";
import { LISTED, OF_POSTGRES } from "./listed.mjs";
import { markGuards } from "./sites.mjs";

/**
 * A refused part: for each of its guards that did not hold, the names of the sites that built it.
 * @typedef {string[][]} Refusal
 * @typedef {{ file: string, test: string, refusals: Refusal[] }} TestRefusals
 */

/** One file for each test file, because a run may have only some of them. */
const FOLDER = join(ROOT, ".cache/guard-refusals");
const LIST = "scripts/guards/listed.mjs";

/**
 * @param {string} name A project and its test file.
 * @param {TestRefusals[]} tests
 */
export function recordRefusals(name, tests) {
  const path = join(FOLDER, encodeURIComponent(name));
  if (tests.length === 0) return rmSync(path, { force: true });
  mkdirSync(FOLDER, { recursive: true });
  writeFileSync(path, JSON.stringify(tests));
}

/** @returns {TestRefusals[]} The tests of the projects whose names begin with `kind`. */
export function readRefusals(kind) {
  return (existsSync(FOLDER) ? readdirSync(FOLDER) : [])
    .filter((name) => name.startsWith(kind))
    .flatMap((name) => JSON.parse(readFileSync(join(FOLDER, name), "utf8")))
    .filter(({ file }) => existsSync(join(ROOT, file)));
}

/** Which tests must need a guard. */
export function kindOf({ name }) {
  return OF_POSTGRES.some((start) => name.startsWith(start)) ? "long" : "quick";
}

/** The guards that are tested as one: a guard and those that cover it. None if it is exempt. */
export function groupOf({ name }) {
  const entry = LISTED[name];
  if (entry === undefined) return [name];
  return entry.with ? [name, ...entry.with] : [];
}

/** Whether `group` has refused a commit that would have been applied without it. */
export function hasDecided(group, { refusals }) {
  const isOfGroup = (sites) => sites.some((name) => group.includes(name));
  return refusals.some((failed) => failed.every(isOfGroup) && failed.flat().includes(group[0]));
}

/** The failures for the guards of one kind, after all tests of that kind have passed. */
export function judgeGuards(kind) {
  const sites = markGuards();
  const tests = readRefusals(kind);
  const isTested = (group) => group.length === 0 || tests.some((test) => hasDecided(group, test));
  const untested = sites.filter((site) => kindOf(site) === kind && !isTested(groupOf(site)));
  const listed = Object.entries(LISTED).flatMap(([name, entry]) => [name, ...(entry.with ?? [])]);
  const gone = listed.filter((name) => !sites.some((site) => site.name === name));
  return [
    ...untested.map(
      ({ path, line, name }) =>
        `${path}:${line}: no ${kind} test has made this guard refuse a commit alone.\n` +
        `Add its race to test/features/guards, or list it in ${LIST} as "${name}".`,
    ),
    ...gone.map((name) => `${LIST}: there is no guard "${name}". Update or delete its entry.`),
  ];
}
