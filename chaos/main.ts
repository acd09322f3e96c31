/**
 * `npm run chaos [-- --duration 60s --seed S --members 3|1|embedded|postgres|postgres-managed
 * --etcd 3.4|3.5|upgrade --keep --clean]`: runs real processes on a real store while faults happen,
 * and checks the result.
 * With `--beside COMMIT` every other process runs that older version until the faults are over, as
 * during an upgrade; with `--older agents` only the agents do, and with `--older others` all but
 * them. With `--runs N` it does so N times, with the seeds from S on, and prints a summary.
 * With `--upgrade`, the store has layout 3, and the storm goes on with `etask store upgrade`.
 *
 * `npm run chaos -- crash [--times 500 --seed S]`: kills this many writers of an embedded store,
 * simulates a power failure at every moment of another one, and examines the results.
 *
 * `npm run chaos -- restores --members postgres|1 [--times 10]`: runs 100 transfers for each of
 * that many failovers that lose writes, or restores of an etcd snapshot.
 *
 * `npm run chaos -- maintenance --members postgres|3 [--lease-ttl 2m]`: restarts and switches the
 * servers without a loss, and checks that no task fails and no handler is aborted.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chanceFor } from "../sim/engine/chance.ts";
import { systemClock } from "../src/base/time/clock.ts";
import { readOptions } from "../test/support/program-options.ts";
import { compileProgram } from "./actors/compiled.ts";
import { tryKills } from "./crash/kills.ts";
import { traceWriter, tryPowerLoss } from "./crash/power-loss.ts";
import * as maintained from "./maintenance/sites.ts";
import { runMaintenance } from "./maintenance/storm.ts";
import { RECIPE_LEASE_TTL } from "./maintenance/timings.ts";
import { etcdSite, postgresSite } from "./restores/sites.ts";
import { runTransfers } from "./restores/transfers.ts";
import { discard, runChaos } from "./run.ts";
import { embeddedTarget } from "./targets/embedded-target.ts";
import { etcdTarget, planEtcd } from "./targets/etcd-target.ts";
import { managedTarget } from "./targets/managed-target.ts";
import { postgresTarget } from "./targets/postgres-target.ts";
import type { Target } from "./targets/target.ts";
import { verdictText } from "./verdict.ts";

const { values, positionals, number, oneOf, duration } = readOptions(
  import.meta.url,
  {
    times: { type: "string" },
    runs: { type: "string", default: "1" },
    duration: { type: "string", default: "60s" },
    seed: { type: "string", default: String(1 + (systemClock.now() % 1_000_000)) },
    members: { type: "string", default: "3" },
    etcd: { type: "string" },
    cast: { type: "string", default: "large" },
    clean: { type: "boolean", default: false },
    keep: { type: "boolean", default: false },
    quiet: { type: "boolean", default: false },
    upgrade: { type: "boolean", default: false },
    beside: { type: "string" },
    older: { type: "string", default: "half" },
    "lease-ttl": { type: "string", default: RECIPE_LEASE_TTL },
  },
  true,
);

const { etcd } = values;
if (etcd !== undefined) oneOf("etcd", ["3.4", "3.5", "upgrade"]);
const cast = oneOf("cast", ["large", "small"]);
const olderPart = oneOf("older", ["half", "agents", "others"]);
const members = oneOf("members", ["3", "1", "embedded", "postgres", "postgres-managed"]);
const stormMs = duration("duration", 1_000, 86_400_000);
const timesOr = (usual: number) => (values.times ? number("times", 1, 100_000) : usual);
const firstSeed = number("seed", 0, 2 ** 32);
const runs = number("runs", 1, 10_000);

/** A run needs a minute or two after its faults; one that takes longer than this hangs. */
const AFTERMATH_MS_MAX = 900_000;

/** Commits per chain of the writer in the power failure test. */
const POWER_COMMITS = 40;
const TRANSFERS_PER_RESTORE = 100;

async function open(seed: number, logs: string, older?: URL): Promise<Target> {
  if (members === "embedded") return embeddedTarget(logs);
  if (members === "postgres") return postgresTarget(older);
  if (members === "postgres-managed") return managedTarget();
  const size = members === "1" ? 1 : 3;
  return etcdTarget(planEtcd({ size, stormMs, logs, etcd }, chanceFor(seed, "place")));
}

interface Programs {
  readonly program: URL;
  readonly older?: URL;
}

async function chaos(seed: number, directory: string, programs: Programs): Promise<boolean> {
  const say = (line: string) => {
    if (!values.quiet) console.log(line);
  };
  const target = await open(seed, directory, programs.older);
  console.log(`chaos on ${target.title}, seed ${seed}, ${values.duration}`);
  try {
    const report = await runChaos(target, {
      ...{ seed, say, clean: values.clean, directory, stormMs, ...programs },
      cast,
      olderPart,
      upgrade: values.upgrade,
    });
    console.log(verdictText(report, { target: target.title, seed }));
    const sound = report.verdict.findings.length === 0;
    if (!sound) console.log(`\nThe same faults again: ${commandFor(seed)}`);
    return sound;
  } finally {
    await target[Symbol.asyncDispose]();
  }
}

function commandFor(seed: number): string {
  const options = { etcd, beside: values.beside, older: values.beside && olderPart };
  const line = Object.entries(options)
    .flatMap(([option, value]) => (value === undefined ? [] : ` --${option} ${value}`))
    .concat(values.upgrade ? " --upgrade" : [])
    .join("");
  return `npm run chaos -- --members ${members} --duration ${values.duration} --seed ${seed}${line}`;
}

async function crash(seed: number, directory: string): Promise<boolean> {
  const times = timesOr(500);
  console.log(`crashes of an embedded store, seed ${seed}`);
  const kills = await tryKills({ directory, seed, times, say: console.log });
  const slowest = Math.round(Math.max(...kills.openedMs));
  console.log(`${kills.kills} kills, ${kills.commits} commits, read again within ${slowest} ms`);
  const power = join(directory, "power");
  const steps = await traceWriter(power, POWER_COMMITS);
  const images = { directory: power, seed, imagesMax: times };
  const loss = await tryPowerLoss(steps, images);
  console.log(
    `power lost in ${loss.images} ways at ${loss.moments} moments; ${loss.unborn} of them while ` +
      "the store was made, which left a file that is refused",
  );
  const wrong = [...kills.wrong, ...loss.wrong];
  for (const what of wrong) console.log(`  ${what}`);
  console.log(wrong.length === 0 ? "Nothing is broken." : `${wrong.length} findings`);
  return wrong.length === 0;
}

async function restores(): Promise<boolean> {
  const isPostgres = oneOf("members", ["postgres", "1"]) === "postgres";
  const times = timesOr(10);
  await using site = await (isPostgres ? postgresSite() : etcdSite());
  const plan = { restores: times, transfers: TRANSFERS_PER_RESTORE * times, say: console.log };
  const wrong = await runTransfers(site, plan);
  return conclude(wrong, `${plan.transfers} transfers: none is half done or stuck.`);
}

async function maintenance(): Promise<boolean> {
  const isPostgres = oneOf("members", ["postgres", "3"]) === "postgres";
  const leaseTtl = `${duration("lease-ttl", 2_000, 3_600_000)}ms`;
  console.log(`maintenance on ${isPostgres ? "PostgreSQL" : "etcd"}, lease ${values["lease-ttl"]}`);
  systemClock.after(AFTERMATH_MS_MAX, () => {
    console.log("The storm of maintenance does not end.");
    process.exit(1);
  });
  await using site = await (isPostgres ? maintained.postgresSite() : maintained.etcdSite());
  const wrong = await runMaintenance(site, { leaseTtl, say: console.log });
  return conclude(wrong, "No task has failed, and no handler was aborted.");
}

/** Prints the findings, or `allWell`. True if there are none. */
function conclude(wrong: readonly string[], allWell: string): boolean {
  console.log(wrong.length === 0 ? allWell : `${wrong.length} findings:`);
  for (const what of wrong) console.log(`  ${what}`);
  return wrong.length === 0;
}

/** One run in a directory of its own, which is kept only if something is broken. */
async function inDirectory(
  seed: number,
  run: (seed: number, directory: string) => Promise<boolean>,
): Promise<boolean> {
  const directory = await mkdtemp(join(tmpdir(), `etask-chaos-${seed}-`));
  const sound = await run(seed, directory);
  if (!sound || values.keep) console.log(`Everything about it is in ${directory}`);
  else await discard(directory);
  return sound;
}

async function storms(first: number, runs: number): Promise<boolean> {
  const { beside } = values;
  await using compiled = await compileProgram();
  await using older = beside === undefined ? undefined : await compileProgram(beside);
  const programs = {
    program: compiled.program,
    ...(older && { older: older.program }),
  };
  const broken: number[] = [];
  const failed: number[] = [];
  for (let seed = first; seed < first + runs; seed++) {
    const cancel = systemClock.after(stormMs + AFTERMATH_MS_MAX, () => {
      console.log(`The storm with seed ${seed} does not end.`);
      process.exit(1);
    });
    try {
      const sound = await inDirectory(seed, (_, folder) => chaos(seed, folder, programs));
      if (!sound) broken.push(seed);
    } catch (error) {
      console.log("The storm itself failed:", error);
      failed.push(seed);
    } finally {
      cancel();
    }
  }
  const allWell = broken.length + failed.length === 0;
  if (runs === 1) return allWell;
  const verdict = [
    ...(broken.length > 0 ? [`broken with seeds ${broken.join(", ")}`] : []),
    ...(failed.length > 0 ? [`not judged with seeds ${failed.join(", ")}`] : []),
  ].join("; ");
  console.log(`\n${runs} runs of ${values.duration} on ${members}: ${verdict || "all sound"}`);
  return allWell;
}

const [what] = positionals;
if (what === "restores") process.exit((await restores()) ? 0 : 1);
if (what === "maintenance") process.exit((await maintenance()) ? 0 : 1);
if (what === "crash") process.exit((await inDirectory(firstSeed, crash)) ? 0 : 1);
process.exit((await storms(firstSeed, runs)) ? 0 : 1);
