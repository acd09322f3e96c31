import { Refusal } from "../../../scripts/setup.mjs";
import { BASELINES } from "../contenders.ts";
import {
  FIGURES,
  type FigureName,
  type Outcome,
  type Spread,
  spreadOf,
  timesBetter,
} from "../figures.ts";
import type { Machine } from "../machine.ts";
import type { Sizes } from "../sizes.ts";

/** All that is known of a run, as it is kept in bench/results. */
export interface Report {
  readonly at: string;
  /** The command that repeats it. */
  readonly command: string;
  readonly minutes: number;
  readonly quick: boolean;
  /** False when it was ended before its time. */
  readonly whole: boolean;
  readonly machine: Machine;
  readonly versions: readonly string[];
  readonly sizes: Sizes;
  readonly contenders: readonly {
    readonly name: string;
    readonly title: string;
    readonly configuration: string;
  }[];
  readonly scenarios: readonly {
    readonly name: string;
    readonly about: string;
    readonly variants: readonly {
      readonly key: string;
      readonly title: string;
      readonly rounds: number;
    }[];
  }[];
  readonly outcomes: readonly Outcome[];
}

/** The figure by which contenders are compared: the first of these that a scenario has. */
const MAIN: readonly FigureName[] = [
  ...(["startP50", "rate", "updates", "resultP50", "workflows", "took", "share", "wal"] as const),
];

/** The median of a figure of a contender in a variant, with its extremes. */
export function spreadIn(
  { outcomes }: Report,
  contender: string,
  scenario: string,
  figure: FigureName,
): Spread | undefined {
  const own = outcomes.filter((each) => each.contender === contender && each.scenario === scenario);
  return spreadOf(own.map(({ figures }) => figures?.[figure] ?? Number.NaN));
}

/** When, how and where a run was made. */
function headOf(report: Report): readonly string[] {
  const kind = report.quick ? "quick run" : "full run";
  const ended = report.whole ? "" : ", ended before its time";
  return [
    `Run of ${report.at.slice(0, 16).replace("T", " ")} UTC, ${kind}${ended}: ` +
      `${report.sizes.rounds} rounds, ${report.minutes.toFixed(1)} minutes: \`${report.command}\`.`,
    "",
    ...setupOf(report),
  ];
}

/** The lines that name the machine and the versions of a run. */
export function setupOf({
  machine,
  versions,
}: Pick<Report, "machine" | "versions">): readonly string[] {
  return [
    `Machine: ${coresOf(machine)}, ${machine.memoryGib} GiB, Linux ` +
      `${machine.kernel}, Node ${machine.node}; 4 KiB written and synchronized in ` +
      `${machine.syncP50.toFixed(2)} ms (p50), ${machine.syncP99.toFixed(2)} ms (p99); load ` +
      `before the run ${machine.load}.`,
    "",
    `Versions: ${versions.join(", ")}.`,
    "",
  ];
}

/** The figures that a summary has besides the main one. */
const SUMMARIZED: readonly FigureName[] = ["startP99", "cpu"];

/** The main figures of a run in one table, with a column for each contender. */
export function writeSummary(report: Report): string {
  const { scenarios, contenders } = report;
  const variants = scenarios.flatMap((scenario) => scenario.variants);
  const rows = variants.flatMap(({ key, title }) => {
    const spreads = (figure: FigureName) =>
      contenders.map(({ name }) => spreadIn(report, name, key, figure));
    const isMeasured = (figure: FigureName) => spreads(figure).some(Boolean);
    const main = MAIN.find(isMeasured);
    if (main === undefined) return [];
    const others = SUMMARIZED.filter(isMeasured).map((figure) => [
      FIGURES[figure].title,
      ...spreads(figure).map((spread) => shown(spread?.median)),
    ]);
    return [
      [`**${title}**: ${FIGURES[main].title}`, ...spreads(main).map(withExtremes)],
      ...others,
    ];
  });
  const head = ["", ...contenders.map(({ title }) => title)];
  const table = [head, ["---", ...contenders.map(() => "---:")], ...rows];
  return `${[...headOf(report), ...table.map(row)].join("\n")}\n`;
}

/** All figures of a run as Markdown, with the ratios between etask and each contender. */
export function writeReport(report: Report): string {
  const { scenarios, contenders } = report;
  const lines = [
    ...headOf(report),
    "Each cell is the median of the rounds, for the main figure with minimum and maximum in " +
      "parentheses. CPU is the time of clients and servers together. A column with × says how " +
      "many times better etask's main figure is on that store than the row's (etcd: one member; " +
      "embedded: separate processes).",
    "",
  ];
  for (const { about, variants } of scenarios) {
    for (const [index, { key, title, rounds }] of variants.entries()) {
      lines.push(`### ${title}`, "", ...(index === 0 ? [about, ""] : []));
      lines.push(...tableOf(report, key, rounds), "");
    }
  }
  lines.push("### Configurations", "");
  lines.push(...contenders.map(({ title, configuration }) => `- **${title}**: ${configuration}`));
  return `${lines.join("\n")}\n`;
}

function coresOf({ cores, allCores, cpu }: Machine): string {
  const usable = cores === 1 ? "one core" : `${cores} cores`;
  if (cores >= allCores) return `${usable} of ${cpu}`;
  return `all processes pinned to ${usable} of ${allCores}, ${cpu}`;
}

/** The chart beside the page. */
const CHART = "![Rates and latencies side by side](performance.svg)";

/**
 * The page up to and including the first mark of that name, and from the second on.
 *
 * @throws Refusal when it has no such marks.
 */
export function aroundMarks(page: string, mark: string): readonly [string, string] {
  const [begin, end] = [`<!-- ${mark}: begin -->`, `<!-- ${mark}: end -->`];
  const from = page.indexOf(begin);
  const to = page.indexOf(end, from);
  if (from === -1 || to === -1) {
    throw new Refusal(
      `bench/RESULTS.md has no place for this run. Add ${begin} and ${end}, or leave out --docs.`,
    );
  }
  return [page.slice(0, from + begin.length), page.slice(to)];
}

/** Puts a report between marks of a page. @throws Refusal when it has none of that name. */
export function insertReport(page: string, report: string, mark: string, chart: boolean): string {
  const [before, after] = aroundMarks(page, mark);
  return `${before}\n\n${chart ? `${CHART}\n\n` : ""}${report}\n${after}`;
}

function tableOf(report: Report, key: string, rounds: number): readonly string[] {
  const names = (Object.keys(FIGURES) as FigureName[]).filter((name) =>
    report.outcomes.some((each) => each.scenario === key && each.figures?.[name] !== undefined),
  );
  const main = MAIN.find((name) => names.includes(name));
  if (main === undefined) return absences(report, key, rounds);
  const beside = names.filter((name) => name === "cpu");
  const others = names.filter((name) => name !== main && name !== "cpu");
  const head = [
    "",
    ...[main, ...beside].map((name) => FIGURES[name].title),
    ...baselinesOf(report).map((name) => BASELINES[name] ?? ""),
    ...others.map((name) => FIGURES[name].title),
  ];
  const rows = report.contenders.flatMap(({ name, title }) => {
    // The raw limits have no start, only the time of one put.
    const own = [main, ...MAIN].find((figure) => spreadIn(report, name, key, figure));
    if (own === undefined) return [];
    const median = (figure: FigureName) => shown(spreadIn(report, name, key, figure)?.median);
    const cell = own === main ? withExtremes(spreadIn(report, name, key, main)) : "–";
    const times = ratios(report, name, key, main, own);
    return [[title, cell, ...beside.map(median), ...times, ...others.map(median)]];
  });
  return [
    row(head),
    row(head.map((_, index) => (index === 0 ? "---" : "---:"))),
    ...rows.map(row),
    ...absences(report, key, rounds),
  ];
}

/** What is held against the baselines: of the raw limits, a put against a start. */
function ratios(
  report: Report,
  name: string,
  key: string,
  main: FigureName,
  own: FigureName,
): readonly string[] {
  const value = spreadIn(report, name, key, own)?.median;
  return baselinesOf(report).map((baseline) => {
    const base = spreadIn(report, baseline, key, main)?.median;
    if (base === undefined || value === undefined) return "–";
    if (baseline === name) return "1";
    return timesBetter(main, base, value).toFixed(2);
  });
}

function baselinesOf({ contenders }: Report): readonly string[] {
  return Object.keys(BASELINES).filter((name) => contenders.some((each) => each.name === name));
}

/** Who is not in the table, and why. */
function absences(report: Report, key: string, rounds: number): readonly string[] {
  const reasons = new Map<string, string[]>();
  for (const { name, title } of report.contenders) {
    const own = report.outcomes.filter(
      (each) => each.contender === name && each.scenario === key && each.absent,
    );
    const all = own.length === rounds;
    const first = own.find(({ absent }) => all || absent?.kind === "failed")?.absent;
    if (first === undefined) continue;
    const failed = `failed in ${own.length} of ${rounds} rounds: `;
    const reason = first.why.split("\n")[0]?.replace(/\.$/, "") ?? "";
    const why = first.kind === "failed" ? `${failed}${reason}` : reason;
    reasons.set(why, [...(reasons.get(why) ?? []), title]);
  }
  if (reasons.size === 0) return [];
  return ["", ...[...reasons].map(([why, titles]) => `- Not here: ${titles.join("; ")}: ${why}.`)];
}

/** A line of a table. */
export function row(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

function withExtremes(spread: Spread | undefined): string {
  if (spread === undefined) return "–";
  const median = `**${shown(spread.median)}**`;
  if (spread.min === spread.max) return median;
  return `${median} (${shown(spread.min)}–${shown(spread.max)})`;
}

/** A number with as many digits as mean something. */
export function shown(value: number | undefined): string {
  if (value === undefined || !Number.isFinite(value)) return "–";
  if (Math.abs(value) >= 100) return Math.round(value).toLocaleString("en-US");
  return value.toFixed(Math.abs(value) >= 10 ? 1 : 2);
}
