/**
 * Prints the result of `etask tasks stats` as a table: one row per period with the numbers of
 * attempts and their waiting and running times, then the totals and the releases that started.
 */
import { ageText, rangeInOneUnit } from "../../base/time/duration.ts";
import type { TaskStats, TimeSummary, WorkSummary } from "../../index.ts";
import type { Cli } from "../cli.ts";
import type { Presentation } from "../operation-commands.ts";

/** `etask tasks stats` */
export const SHOW_STATS: Presentation = {
  notes:
    "Means are exact. A 95th percentile (P95) lies within the range shown. FAILED includes steps.",
  examples: ["--since 24h --name mail.send", "--since 7d --every 1d", "--since 2d --until 1d"],
  render: printStats,
};

const TITLES = ["SUCCEEDED", "FAILED", "RETRIED", "MEAN WAIT", "P95 WAIT", "MEAN RUN", "P95 RUN"];

function printStats({ output }: Cli, { periods, total, releases }: TaskStats): void {
  if (!total.run) {
    output.note("No matching attempts ended in that time. Workers report once a minute.");
    return;
  }
  const rows = periods.map((each) => [minuteText(each.at), ...cellsOf(each)]);
  output.table(["FROM", ...TITLES], [...rows, ["total", ...cellsOf(total)]]);
  for (const { release, at } of releases)
    output.line(`Release ${release} started at ${minuteText(at)}`);
}

function minuteText(at: Date): string {
  return `${at.toISOString().slice(0, 16)}Z`;
}

function cellsOf({ succeeded, failed, retried, wait, run }: WorkSummary): string[] {
  return [...[succeeded, failed, retried].map(String), ...timesOf(wait), ...timesOf(run)];
}

function timesOf(times: TimeSummary | undefined): string[] {
  if (!times?.p95Bounds) return ["-", "-"];
  const { meanMs, p95Bounds } = times;
  const [from, to, unit] = rangeInOneUnit(p95Bounds.minMs, p95Bounds.maxMs);
  const mean = meanMs < 10_000 ? `${meanMs}ms` : ageText(meanMs);
  return [mean, from === to ? `${to}${unit}` : `${from}-${to}${unit}`];
}
