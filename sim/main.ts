/**
 * `npm run sim [-- --runs N --seed S --jobs J --twice]`: runs N seeds from S on and reports broken
 * invariants; with `--twice` it also checks that each seed does the same twice.
 *
 * `npm run sim -- --seed S`: runs one seed and prints everything needed to understand it: what
 * broke, the last events about it, and the smallest plan that still breaks it.
 *
 * Each seed chooses its kind of world, unless a flag does. `--usual` runs only the usual worlds.
 * `--aimed` aims the faults of `--hooks`, `--replace`, `--deploys`, `--operator` and `--events`.
 *
 * With `--fleet`, both run workers and agents instead (`fleet/`), and with `--requests`, calls in
 * transactions (`requests/`). With `--codec`, the processes of the usual plans have a codec that is
 * slow and fails. With `--tags`, their tasks have tags. `--hooks` runs tasks with `onFailed`
 * (`hooks/`), and `--large` gives some tasks of the usual plans inputs that etcd would refuse.
 *
 * `--deploys` runs two versions of random workflows side by side (`deploys/`).
 *
 * With `--restores`, the store of any of these worlds returns to an earlier state (`restores/`).
 *
 * With `--upgrade`, the store of a usual world has layout 3 at first, and is upgraded (`upgrade/`).
 *
 * `--events` sends events, adds items to digests, and pauses task types (`events/`).
 *
 * `--operator` ends tasks in every state without their undos (`operator/`).
 *
 * `--cluster` runs up to 24 workers (`cluster/`). With one seed, `--timeline MS` prints the commits
 * and handlers of the last MS milliseconds, and `--worker w2` adds that worker's reads and watches.
 *
 * `npm run sim -- --mutations [--only NAME]`: puts known bugs back, one at a time, and runs the
 * plan that must find each; with a name, or a part of one, it also prints the events.
 */
import { execFileSync, fork } from "node:child_process";
import { availableParallelism } from "node:os";
import { readOptions } from "../test/support/program-options.ts";
import { openBundle } from "./bundle.ts";
import { clusterPlanOf } from "./cluster/random-plan.ts";
import { clusterText, costText, timelineOf } from "./cluster/report.ts";
import { storyOf } from "./deploys/deploy-check.ts";
import { versionsText } from "./deploys/run-deploys.ts";
import { MUTATIONS } from "./mutations/all-mutations.ts";
import { isCaught, isScripted, runMutation, searchMutation } from "./mutations/run-mutation.ts";
import { STORY as OPERATOR_STORY } from "./operator/scene.ts";
import { findingText } from "./oracle/finding.ts";
import { tallyLines } from "./promises/verdicts.ts";
import {
  addCounts,
  MODES,
  modesOf,
  nothing,
  otherWorld,
  planFor,
  type SeedsAnswer,
  type SeedsTask,
} from "./seeds.ts";
import { minimise } from "./world/minimise.ts";
import type { Plan } from "./world/plan-data.ts";
import { type Report, runPlan } from "./world/run.ts";

const RUNS = 200;
/** Seeds per process: killed simulated processes stay in memory, about 1.5 MB per seed. */
const PROCESS_RUNS = 250;
const MINIMISE_RUNS = 300;
const LINES = 40;
/** Mark the lines of a trace that tell what was requested, what went wrong and what was written. */
const STORY = [" does {", "incident:", "peace", " @"];
/** Seeds for the plan of each known bug: enough to see that it does not depend on luck. */
const ORDERS = [1, 2, 3, 4, 5];

const { values, number } = readOptions(import.meta.url, {
  runs: { type: "string" },
  seed: { type: "string" },
  jobs: { type: "string", default: String(Math.min(4, availableParallelism())) },
  twice: { type: "boolean", default: false },
  usual: { type: "boolean", default: false },
  aimed: { type: "boolean", default: false },
  fleet: { type: "boolean", default: false },
  requests: { type: "boolean", default: false },
  events: { type: "boolean", default: false },
  hooks: { type: "boolean", default: false },
  replace: { type: "boolean", default: false },
  deploys: { type: "boolean", default: false },
  operator: { type: "boolean", default: false },
  cluster: { type: "boolean", default: false },
  timeline: { type: "string" },
  worker: { type: "string" },
  codec: { type: "boolean", default: false },
  tags: { type: "boolean", default: false },
  large: { type: "boolean", default: false },
  space: { type: "boolean", default: false },
  repeats: { type: "boolean", default: false },
  restores: { type: "boolean", default: false },
  upgrade: { type: "boolean", default: false },
  mutations: { type: "boolean", default: false },
  only: { type: "string" },
});

const TIMELINE_MS_MAX = 3_600_000;
const RUNS_MAX = 1_000_000;
const SEED_MAX = 2 ** 32;
const runsOr = (usual: number) => (values.runs === undefined ? usual : number("runs", 1, RUNS_MAX));
const seedOr = (usual: number) => (values.seed === undefined ? usual : number("seed", 0, SEED_MAX));
const FLAGS = [...MODES, "usual", "aimed"] as const;
const given = { ...values, mixed: !FLAGS.some((flag) => values[flag]), mayVary: true };
const jobs = number("jobs", 1, 64);
if (values.mutations) process.exitCode = (await mutations(values.only ?? "")) ? 0 : 1;
else if (values.seed !== undefined && values.runs === undefined) await one(seedOr(1));
else await many(seedOr(1), runsOr(RUNS));
// A pending wait keeps the process alive, and a run that ends at a finding leaves some behind.
process.stdout.write("", () => process.exit());

async function many(first: number, runs: number): Promise<void> {
  const startedAt = performance.now();
  await using program = await openBundle("sim/seeds-process.ts");
  const answers: SeedsAnswer[] = [];
  const size = Math.min(PROCESS_RUNS, Math.ceil(runs / jobs));
  const firsts = Array.from({ length: Math.ceil(runs / size) }, (_, at) => first + at * size);
  const left = firsts.values();
  const loop = async () => {
    for (const from of left) {
      const count = Math.min(size, first + runs - from);
      answers.push(await inProcess(program.path, { ...given, first: from, count }));
    }
  };
  await Promise.all(Array.from({ length: jobs }, loop));
  const all = sumOf(answers);
  const seconds = (performance.now() - startedAt) / 1_000;
  for (const { seed, text } of all.failures) say(`seed ${seed}: ${text}`);
  if (all.failures.length > 0) {
    const flags = FLAGS.filter((mode) => values[mode]).map((mode) => `--${mode} `);
    say(`Replay one with: npm run sim -- ${flags.join("")}--seed ${all.failures[0]?.seed}`);
    process.exitCode = 1;
  }
  say(`${all.events} events, ${all.revisions} revisions, ${(all.virtualMs / 3.6e6).toFixed(1)} h`);
  say(`${all.tasks} orders, ${all.takes} attempts, ${all.ends} ends`);
  if (!values.fleet) say(`played: ${textOf(all.played)}`);
  if (values.cluster) say(costText(all.played));
  for (const line of tallyLines(all.verdicts)) say(line);
  const { "lists and dry runs": lists = 0, "counts of queues": counts = 0 } = all.verdicts;
  say(`compared with the tasks: ${lists} lists and dry runs, ${counts} counts of queues`);
  say(`went wrong: ${textOf(all.faults)}`);
  say(
    `${all.runs} seeds at ${commit()} in ${seconds.toFixed(1)} s ` +
      `(${(all.runs / seconds).toFixed(1)}/s), ${all.failures.length} failed`,
  );
}

async function one(seed: number): Promise<void> {
  const modes = modesOf(seed, given);
  if (given.mixed) Object.assign(values, modes);
  const other = await otherWorld(modes)?.(seed, modes);
  const report = other ?? (await runPlan(planFor(seed, modes)));
  say(`seed ${seed} at ${commit()}: ${report.events} events, digest ${report.digest}`);
  if (values.cluster) tellCluster(seed, report);
  if (values.deploys) for (const line of versionsText(seed)) say(`  ${line}`);
  if (report.findings.length === 0) {
    say("Nothing was found.");
    return;
  }
  process.exitCode = 1;
  tell(report);
  if (other) return;
  const { report: small, runs } = await minimise(report as Report, MINIMISE_RUNS);
  say(`\nThe smallest plan that breaks the same, after ${runs} runs:`);
  for (const line of planText(small.plan)) say(line);
  tell(small);
}

function tell({ findings, trace }: Omit<Report, "plan">): void {
  const [first] = findings;
  if (!first) return;
  say(findingText(first));
  if (values.cluster && values.timeline !== undefined) return;
  const subject = textAbout(first.subject);
  for (const line of trace.last(LINES, subject, "incident:", "peace")) say(`  ${line}`);
}

/** What the lines of the trace contain that explain a finding. */
function textAbout(subject: string): string {
  const [order] = (values.operator && /^o\d/.exec(subject)) || [];
  if (order) return `${OPERATOR_STORY} ${order}`;
  return values.deploys ? storyOf(subject) : subject;
}

function tellCluster(seed: number, report: Omit<Report, "plan">): void {
  for (const line of clusterText(clusterPlanOf(seed))) say(`  ${line}`);
  say(costText(Object.fromEntries(report.played ?? [])));
  if (values.timeline === undefined) return;
  const ms = number("timeline", 1, TIMELINE_MS_MAX);
  for (const line of timelineOf(report, ms, values.worker)) say(`  ${line}`);
}

function planText({ cast, rates, incidents, steps, tactics, restores = [] }: Plan): string[] {
  const wrong = Object.entries(rates).filter(([, rate]) => rate > 0);
  return [
    ...cast.map(({ name, role }) => `  ${name}: ${JSON.stringify(role)}`),
    ...wrong.map(([fault, rate]) => `  ${fault}: ${rate.toFixed(3)}`),
    ...(tactics ? [`  aimed: ${JSON.stringify(tactics)}`] : []),
    ...incidents.map(
      ({ at, kind, actor = "", ms = 0 }) => `  ${at.toFixed(0)} ${kind} ${actor} ${ms.toFixed(0)}`,
    ),
    ...restores.map((restore) => `  restore ${JSON.stringify(restore)}`),
    ...steps.map(
      ({ at, actor, act }) => `  ${at.toFixed(0)} ${actor} ${JSON.stringify(act).slice(0, 300)}`,
    ),
  ];
}

/** Returns whether there were any, and all were found. */
async function mutations(only: string): Promise<boolean> {
  const chosen = MUTATIONS.filter(({ name }) => name.includes(only));
  let missed = 0;
  for (const mutation of chosen) {
    if (!isScripted(mutation)) {
      const failure = await searchMutation(mutation);
      const found = failure && `caught    ${mutation.name}: seed ${failure.seed}, ${failure.text}`;
      say(found ?? `NOT FOUND ${mutation.name}: no seed fails`);
      if (!failure) missed += 1;
      continue;
    }
    const reports = await runMutation(mutation, ORDERS);
    const miss = reports.find((report) => !isCaught(mutation, report));
    const { plan, findings, trace } = miss ?? (reports[0] as Report);
    const found = findings[0] ? findingText(findings[0]) : "nothing was found";
    say(`${miss ? "NOT FOUND" : "caught   "} ${mutation.name}: seed ${plan.seed}, ${found}`);
    if (miss) missed += 1;
    if (miss || only !== "") for (const line of trace.last(LINES, ...STORY)) say(`  ${line}`);
  }
  say(`${chosen.length} known bugs put back, ${missed} not found`);
  return missed === 0 && chosen.length > 0;
}

function inProcess(program: string, task: SeedsTask): Promise<SeedsAnswer> {
  return new Promise((resolve, reject) => {
    // Most objects of a world die young, so a larger young generation saves collections.
    const child = fork(program, { execArgv: ["--max-semi-space-size=64"] });
    child.once("message", (answer) => resolve(answer as SeedsAnswer));
    child.once("error", reject);
    child.once("exit", (code) =>
      reject(new Error(`A simulating process ended with code ${code}.`)),
    );
    child.send(task);
  });
}

function sumOf(answers: readonly SeedsAnswer[]): SeedsAnswer {
  const sum = nothing();
  for (const answer of answers) {
    sum.runs += answer.runs;
    sum.events += answer.events;
    sum.revisions += answer.revisions;
    sum.tasks += answer.tasks;
    sum.takes += answer.takes;
    sum.ends += answer.ends;
    sum.virtualMs += answer.virtualMs;
    sum.failures.push(...answer.failures);
    addCounts(sum.verdicts, Object.entries(answer.verdicts));
    addCounts(sum.faults, Object.entries(answer.faults));
    addCounts(sum.played, Object.entries(answer.played));
  }
  sum.failures.sort((one, other) => one.seed - other.seed);
  return sum;
}

function textOf(faults: Readonly<Record<string, number>>): string {
  const sorted = Object.entries(faults).sort(([, one], [, other]) => other - one);
  return sorted.map(([fault, count]) => `${fault} ${count}`).join(", ") || "nothing";
}

function commit(): string {
  const git = (...args: string[]) => execFileSync("git", args, { encoding: "utf8" }).trim();
  try {
    const changed = git("status", "--porcelain", "src", "sim") === "" ? "" : ", changed";
    return `${git("rev-parse", "--short", "HEAD")}${changed}`;
  } catch {
    return "no commit";
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
