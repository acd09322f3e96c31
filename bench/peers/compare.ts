import { mkdir, readFile, writeFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { basename, join } from "node:path";
import { Refusal, ROOT, say } from "../../scripts/setup.mjs";
import { readOptions } from "../../test/support/program-options.ts";
import { withBase } from "./base.ts";
import type { Contender } from "./contender.ts";
import type { Outcome } from "./figures.ts";
import { describeMachine, pinToOneCore } from "./machine.ts";
import { ensurePeers } from "./packages/import-peer.ts";
import { drawChart } from "./report/chart.ts";
import {
  aroundMarks,
  insertReport,
  type Report,
  writeReport,
  writeSummary,
} from "./report/markdown.ts";
import { expectedMs, roundsOf, runRounds } from "./rounds.ts";
import type { Scenario } from "./scenarios/scenario.ts";
import { clearPostgres } from "./servers/postgres.ts";
import type { Sizes } from "./sizes.ts";

const ROUNDS_MAX = 100;
const RESULTS = "bench/results";
/** The page that `--docs` writes to. */
export const PAGE = "bench/RESULTS.md";
const CHART = "bench/performance.svg";

/** A program that measures contenders side by side. */
export interface Comparison {
  /** Its `import.meta.url`; the comment at its top is its help. */
  readonly url: string;
  readonly contenders: readonly Contender[];
  readonly scenarios: readonly Scenario[];
  readonly full: Sizes;
  readonly quick: Sizes;
  /** The names of the scenarios of a quick run that names none; all if not given. */
  readonly quickScenarios?: readonly string[];
  /** Names the marks between which its results stand in bench/RESULTS.md. */
  readonly mark: string;
  /** Has a chart. */
  readonly chart?: true;
}

/** Where a run stands in bench/RESULTS.md, and whether its chart is the one of that page. */
interface Location {
  readonly mark: string;
  readonly chart: boolean;
}

/** Reads the options, measures, and writes the results. */
export async function compare(comparison: Comparison): Promise<void> {
  try {
    await measure(comparison);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    console.error(error.message);
    process.exitCode = 1;
  }
}

async function measure(comparison: Comparison): Promise<void> {
  const { values, number } = readOptions(comparison.url, {
    quick: { type: "boolean", default: false },
    only: { type: "string" },
    base: { type: "string" },
    scenarios: { type: "string" },
    rounds: { type: "string" },
    "side-rounds": { type: "string" },
    "one-core": { type: "boolean", default: false },
    dry: { type: "boolean", default: false },
    docs: { type: "boolean", default: false },
  });
  const contenders = withBase(chosen("only", values.only, comparison.contenders), values.base);
  const usual = values.quick ? comparison.quickScenarios?.join() : undefined;
  const scenarios = chosen("scenarios", values.scenarios ?? usual, comparison.scenarios);
  const preset = values.quick ? comparison.quick : comparison.full;
  const rounds = values.rounds === undefined ? undefined : number("rounds", 1, ROUNDS_MAX);
  const sideRounds =
    values["side-rounds"] === undefined ? rounds : number("side-rounds", 0, ROUNDS_MAX);
  const sizes = {
    ...preset,
    rounds: rounds ?? preset.rounds,
    sideRounds: sideRounds ?? preset.sideRounds,
    minutesMax: preset.minutesMax * Math.max(1, (rounds ?? 0) / preset.rounds),
  };
  if (values["one-core"]) await pinToOneCore();
  const location = values.docs ? await locationOf(comparison) : undefined;
  const expected = expectedMs({ contenders, scenarios, sizes }) / 60_000;
  say(`At most ${Math.min(expected, sizes.minutesMax).toFixed(0)} minutes.`);
  if (values.dry) return;
  const ended = new AbortController();
  // The second time, Node's own way: at once.
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => ended.abort());
  await ensurePeers();
  const startedAt = new Date();
  const machine = await describeMachine();
  const versions = await versionsOf(contenders);
  const plan = { contenders, scenarios, sizes, signal: ended.signal, say };
  let outcomes: readonly Outcome[];
  try {
    outcomes = await runRounds(plan);
  } finally {
    await clearPostgres();
  }
  const minutes = (Date.now() - startedAt.getTime()) / 60_000;
  const report: Report = {
    at: startedAt.toISOString(),
    command: ["npm run bench --", basename(comparison.url, ".ts"), ...process.argv.slice(2)].join(
      " ",
    ),
    minutes,
    quick: values.quick,
    whole: !ended.signal.aborted,
    machine,
    versions,
    sizes,
    contenders: contenders.map(({ name, title, configuration }) => ({
      name,
      title,
      configuration,
    })),
    scenarios: scenarios.map((scenario) => outlineOf(scenario, sizes)),
    outcomes,
  };
  await publish(comparison, report, location);
  if (outcomes.some(({ absent }) => absent?.kind === "failed")) process.exitCode = 1;
}

/** A scenario as the report has it, without the variants that take part in no round. */
function outlineOf({ name, about, variants }: Scenario, sizes: Sizes): Report["scenarios"][number] {
  const all = variants(sizes).map((variant) => ({
    key: variant.key,
    title: variant.title,
    rounds: roundsOf(variant, sizes),
  }));
  return { name, about, variants: all.filter(({ rounds }) => rounds > 0) };
}

/**
 * A run on one core has a place of its own, also if it was pinned from outside.
 *
 * @throws Refusal when the page lacks the marks.
 */
async function locationOf({ mark, chart }: Comparison): Promise<Location> {
  const location =
    availableParallelism() === 1
      ? { mark: `${mark}-one-core`, chart: false }
      : { mark, chart: chart === true };
  aroundMarks(await readFile(join(ROOT, PAGE), "utf8"), location.mark);
  return location;
}

async function publish(
  { chart: hasChart }: Comparison,
  report: Report,
  location: Location | undefined,
): Promise<void> {
  const text = writeReport(report);
  const chart = hasChart && drawChart(report);
  await mkdir(join(ROOT, RESULTS), { recursive: true });
  const path = `${RESULTS}/${report.at.slice(0, 16).replace(":", "-")}`;
  await writeFile(join(ROOT, `${path}.json`), `${JSON.stringify(report, undefined, 2)}\n`);
  await writeFile(join(ROOT, `${path}.md`), text);
  if (chart) await writeFile(join(ROOT, `${path}.svg`), chart);
  if (location) {
    const page = await readFile(join(ROOT, PAGE), "utf8");
    const tables = writeSummary(report);
    await writeFile(join(ROOT, PAGE), insertReport(page, tables, location.mark, location.chart));
    if (chart && location.chart) await writeFile(join(ROOT, CHART), chart);
  }
  say(`\n${text}`);
  const files = chart ? ".json, .md and .svg" : ".json and .md";
  say(`Written to ${path}${files}, after ${report.minutes.toFixed(1)} minutes.`);
}

/** The members of `all` that a list of names asks for; all when there is no list. */
export function chosen<Named extends { readonly name: string; readonly alias?: string }>(
  option: string,
  names: string | undefined,
  all: readonly Named[],
): readonly Named[] {
  if (names === undefined) return all;
  const wanted = names
    .split(",")
    .map((name) => name.trim())
    .map((name) => all.find(({ alias }) => alias === name)?.name ?? name);
  const unknown = wanted.filter((name) => !all.some((each) => each.name === name));
  if (unknown.length > 0) {
    const known = all.map(({ name }) => name).join(", ");
    throw new Refusal(`--${option} has ${unknown.join(", ")}; there are ${known}.`);
  }
  return all.filter(({ name }) => wanted.includes(name));
}

/** The versions of those that are installed, each once. */
export async function versionsOf(
  contenders: readonly Pick<Contender, "missing" | "versions">[],
): Promise<readonly string[]> {
  const found = new Set<string>();
  for (const contender of contenders) {
    if ((await contender.missing()) !== undefined) continue;
    for (const version of await contender.versions()) found.add(version);
  }
  return [...found];
}
