// Removes guards, and checks that a test fails without each. Run `npm test` first, which records
// the tests in which each guard refuses a commit.
//
//   node scripts/guards.mjs                all guards
//   node scripts/guards.mjs PATH[:LINE]…   those in these folders, files or lines of src/
//   node scripts/guards.mjs --draw 30      that many at random, each in a run of its own
//   node scripts/guards.mjs --list         only prints each guard, with a test in which it refuses
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { buildIfStale } from "./build.mjs";
import { LISTED } from "./guards/listed.mjs";
import { groupOf, hasDecided, kindOf, readRefusals } from "./guards/refusals.mjs";
import { markGuards } from "./guards/sites.mjs";
import { Refusal, say } from "./setup.mjs";
import { runAndReport } from "./tests/report.mjs";
import { runVitest } from "./tests/vitest.mjs";

const OPTIONS = { draw: { type: "string" }, list: { type: "boolean" } };
/** How many of the tests in which a guard refuses are run without it. */
const TRIES_MAX = 8;
/** Without its guard, code may wait forever. Such a test proves nothing, so it may end early. */
const TIMEOUT_MS = 30_000;
const TIMED_OUT = /^Test timed out/;

await runAndReport(async () => {
  const { values, positionals } = parseArgs({ options: OPTIONS, allowPositionals: true });
  await buildIfStale();
  process.env.ETASK_TESTS_BUILT = "1";
  const recorded = { quick: readRefusals("quick"), long: readRefusals("long") };
  if (recorded.quick.length === 0) throw new Refusal("No refusals are recorded. Run: npm test");
  const sites = sitesIn(positionals);
  const trials = (values.draw ? draw(sites, values.draw) : sites).map((site) => {
    const group = groupOf(site);
    const tests = recorded[kindOf(site)].filter((test) => hasDecided(group, test));
    return { site, group, tests: tests.sort(byRelevance).slice(0, TRIES_MAX), proof: undefined };
  });
  if (!values.list) {
    for (const batch of values.draw ? trials.map((trial) => [trial]) : [trials]) await prove(batch);
  }
  return trials.map(values.list ? list : verdictOf);
});

function sitesIn(paths) {
  const isIn = ({ path, line }, where) => `${path}:${line}` === where || path.startsWith(where);
  const sites = markGuards();
  const empty = paths.find((where) => !sites.some((site) => isIn(site, where)));
  if (empty) throw new Refusal(`There is no guard in ${empty}. Use --list to see them all.`);
  return sites.filter((site) => paths.length === 0 || paths.some((where) => isIn(site, where)));
}

function draw(sites, count) {
  if (!/^[1-9]\d*$/.test(count)) throw new Refusal(`--draw needs a number, but got "${count}".`);
  const left = [...sites];
  const length = Math.min(Number(count), left.length);
  return Array.from({ length }, () => left.splice(randomInt(left.length), 1)[0]);
}

/** Races first, then the tests in which the fewest other guards refuse. */
function byRelevance(a, b) {
  const isRace = ({ file }) => Number(file.startsWith("test/features/guards/"));
  return isRace(b) - isRace(a) || a.refusals.length - b.refusals.length;
}

/** In each round, a test runs once, without the guards of one trial. */
async function prove(trials) {
  for (;;) {
    const round = new Map();
    for (const trial of trials.filter(({ proof }) => proof === undefined)) {
      const index = trial.tests.findIndex((test) => !round.has(test));
      if (index >= 0) round.set(trial.tests.splice(index, 1)[0], trial);
    }
    if (round.size === 0) return;
    const { errors = [] } = await runWithout(round);
    for (const [{ file, test }, trial] of round) {
      const error = errors.find((each) => each.file === file && each.test === test)?.message;
      if (error === undefined || TIMED_OUT.test(error)) continue;
      trial.proof = `${file}: ${test}\n    ${error.split("\n")[0]}`;
    }
  }
}

function runWithout(round) {
  const removals = [...round].map(([{ file, test }, { group }]) => [`${file} ${test}`, group]);
  // Read by vitest.runner.ts.
  process.env.ETASK_TESTS_WITHOUT = JSON.stringify(Object.fromEntries(removals));
  const files = new Set([...round.keys()].map(({ file }) => file));
  const kinds = new Set([...round.values()].map(({ site }) => `${kindOf(site)}*`));
  const options = { testTimeout: TIMEOUT_MS };
  const selects = (file) => files.has(file);
  return runVitest({ projects: [...kinds], selects, options, isSilent: true });
}

function list({ site, group, tests: [first] }) {
  const refusal = first ? `refuses in ${first.file}: ${first.test}` : "refuses in no test";
  say(`${titleOf(site)}\n  ${group.length > 0 ? refusal : `listed: ${LISTED[site.name].why}`}`);
  return {};
}

function verdictOf(trial) {
  const { site, group, proof } = trial;
  if (group.length === 0) return list(trial);
  const without = group.length > 1 ? "without it and the guards that cover it" : "without it";
  if (proof === undefined) return { failures: [`${titleOf(site)}\n  no test fails ${without}`] };
  say(`${titleOf(site)}\n  ${without}, this fails: ${proof}`);
  return { passed: 1 };
}

function titleOf({ path, line, name }) {
  return `${path}:${line} "${name}"`;
}
