import { spreadOf } from "../spread.ts";
import type { Figures } from "./measurement.ts";
import type { Variant } from "./variants.ts";

const HEAD = [
  "| for each call or task | CPU µs | × plain | wall µs | reads | changes | commits | bytes |",
  "|---|--:|--:|--:|--:|--:|--:|--:|",
];

/** The medians of the rounds, as Markdown. The first variant is the plain task. */
export function tableOf(figures: ReadonlyMap<Variant, readonly Figures[]>): string {
  const [plain = []] = figures.values();
  const rows = [...figures].map(([{ name, isPeer }, rounds]) => {
    const median = (column: keyof Figures, digits = 0) =>
      textOf(spreadOf(rounds.map((each) => each[column])).median, digits);
    const ratio = spreadOf(rounds.map(({ cpu }, round) => cpu / (plain[round] as Figures).cpu));
    const range = rounds.length > 1 ? ` (${textOf(ratio.min, 1)}–${textOf(ratio.max, 1)})` : "";
    const counts = [
      median("reads", 2),
      median("changes", 2),
      median("commits", 2),
      median("bytes"),
    ];
    const times = [median("cpu"), `${textOf(ratio.median, 1)}${range}`, median("wall")];
    return `| ${[name, ...times, ...counts.map((cell) => (isPeer ? "–" : cell))].join(" | ")} |`;
  });
  return [...HEAD, ...rows].join("\n");
}

function textOf(figure: number, digits: number): string {
  return figure.toLocaleString("en", { maximumFractionDigits: digits });
}
