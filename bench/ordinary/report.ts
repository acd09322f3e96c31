import { row, shown } from "../peers/report/markdown.ts";
import type { Measured, Series } from "./alternation.ts";
import type { Slice } from "./deployment.ts";

/** The figures that are compared, with the titles of their columns. */
const COLUMNS: readonly (readonly [keyof Slice, string])[] = [
  ["all", "CPU, all [ms]"],
  ["server", "server"],
  ["workers", "workers"],
  ["producer", "producer"],
  ["startP50", "start p50 [ms]"],
  ["startP99", "p99"],
];

/** A contender is saturated if its median slice exceeds one of these. */
const CORES_SHARE_MAX = 0.75;
const BEHIND_MS_MAX = 200;

/** A row of medians for each contender, a row of ratios for each pair, and who was saturated. */
export function tableOf({ title, series }: Measured, cores: number): string {
  const head = ["", ...COLUMNS.map(([, column]) => column), "cores used"];
  const medians = series.map((each) => [
    each.title,
    ...COLUMNS.map(([figure]) => shown(medianOf(each, figure))),
    shown(medianOf(each, "cores")),
  ]);
  const ratios = pairsOf(series).map(([own, other]) => [
    `${own.name} ÷ ${other.name}`,
    ...COLUMNS.map(([figure]) => ratioOf(own, other, figure)),
    "",
  ]);
  const rule = head.map((_, index) => (index === 0 ? "---" : "---:"));
  const table = [head, rule, ...medians, ...ratios].map(row);
  const warnings = series.flatMap((each) => saturationOf(each, cores));
  return [`### ${title}`, "", ...table, "", ...warnings].join("\n");
}

/** Each etask with its own base, and with every other queue. */
function pairsOf(series: readonly Series[]): readonly (readonly [Series, Series])[] {
  const isEtask = ({ name }: Series) => name.startsWith("etask-");
  return series.filter(isEtask).flatMap((own) => {
    const others = series.filter((other) => !isEtask(other) || other.name === `${own.name}-base`);
    return others.map((other) => [own, other] as const);
  });
}

/** The median and the quartiles of the ratios of paired slices. */
function ratioOf(own: Series, other: Series, figure: keyof Slice): string {
  const ratios = own.slices
    .map((slice, index) => slice[figure] / (other.slices[index]?.[figure] ?? Number.NaN))
    .filter(Number.isFinite);
  if (ratios.length === 0) return "–";
  const [lower, median, upper] = [0.25, 0.5, 0.75].map((share) => shown(quantile(ratios, share)));
  return `**${median}** (${lower}–${upper})`;
}

/** A paragraph if the contender was saturated. */
function saturationOf(series: Series, cores: number): readonly string[] {
  const [used, behindMs] = [medianOf(series, "cores"), medianOf(series, "behindMs")];
  if (used <= CORES_SHARE_MAX * cores && behindMs <= BEHIND_MS_MAX) return [];
  return [
    `**Saturated:** ${series.title} used ${shown(used)} of ${cores} cores, and ended a slice ` +
      `${shown(behindMs)} ms after its last arrival. Lower the rate.`,
    "",
  ];
}

function medianOf({ slices }: Series, figure: keyof Slice): number {
  const values = slices.map((slice) => slice[figure]);
  return quantile(values, 0.5);
}

/** Interpolates between the two nearest values. */
function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((one, other) => one - other);
  const index = share * (sorted.length - 1);
  const below = sorted[Math.floor(index)] ?? Number.NaN;
  const above = sorted[Math.ceil(index)] ?? Number.NaN;
  return below + (above - below) * (index % 1);
}
