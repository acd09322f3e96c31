// Chooses the long test files that CI runs: those that guard a guarantee, a core of heavy ones,
// and the cheap ones. The release run has all files.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../setup.mjs";
import { GUARANTEES } from "./guarantees.mjs";

/** The CPU seconds of each file's long tests, with their servers, on a 2 GHz core. */
const TABLE = join(ROOT, "test/cpu-seconds.json");
/** Chosen so that `.ci/run` takes less than 30 minutes on two such cores. */
const CPU_SECONDS_MAX = 6;
/** A fault that only these show loses no data: it is in a page, a cost, the manual or our tools. */
const LEAST_HARM = /^test\/(repo\/(bench|ci|docs)|system\/cost)\/|\.browser\.test\.ts$/;
const LEAST_HARM_CPU_SECONDS_MAX = 4;

const GUARDS = Object.values(GUARANTEES).flatMap((page) => Object.values(page).flat());

/** CI runs these too, whatever they cost. */
export const CORE = [
  "test/stores/conformance/embedded.test.ts",
  "test/stores/conformance/etcd-3.5.test.ts",
  "test/stores/conformance/memory.test.ts",
  "test/stores/conformance/postgres.long.test.ts",
  // The data of all earlier releases, and the programs of the previous one.
  "test/system/compat/stored-data.test.ts",
  "test/system/compat/copied-stores.long.test.ts",
  "test/system/compat/upgraded-stores.long.test.ts",
  "test/system/compat/previous-programs.long.test.ts",
  "test/repo/package/package.long.test.ts",
  "test/features/cli/first-hour.long.test.ts",
  "test/features/bullmq/judge.long.test.ts",
  "test/features/bullmq/scenarios.long.test.ts",
  "test/system/sim/modes.test.ts",
  "test/system/cost/costs.long.test.ts",
];

/** CI omits these whatever they cost. */
export const ONLY_FOR_RELEASE = [
  // They repeat other tests on a further server or system.
  "test/stores/conformance/etcd-3.4.long.test.ts",
  "test/repo/mac/mac.long.test.ts",
  // They need programs that neither Debian nor npm has.
  "test/repo/ci/actionlint.test.ts",
  "test/repo/deploy/judged.long.test.ts",
];

/** @type {Record<string, number>} */
const measured = JSON.parse(readFileSync(TABLE, "utf8"));

/**
 * A new file runs in CI until it is measured.
 * @param {string} path
 */
export function runsInCi(path) {
  if (GUARDS.includes(path) || CORE.includes(path)) return true;
  const secondsMax = LEAST_HARM.test(path) ? LEAST_HARM_CPU_SECONDS_MAX : CPU_SECONDS_MAX;
  return !ONLY_FOR_RELEASE.includes(path) && (measured[path] ?? 0) <= secondsMax;
}

/**
 * Updates the table with `[path, seconds]` pairs, and removes the files that are gone.
 * @param {Iterable<[string, number]>} pairs
 */
export function recordCpuSeconds(pairs) {
  const rows = Object.entries({ ...measured, ...Object.fromEntries(pairs) })
    .filter(([path]) => existsSync(join(ROOT, path)))
    .map(([path, seconds]) => [path, Number(seconds.toFixed(1))])
    .sort();
  writeFileSync(TABLE, `${JSON.stringify(Object.fromEntries(rows), null, 2)}\n`);
}
