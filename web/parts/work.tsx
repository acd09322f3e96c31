/** The work of the last minutes, hours or days as plots, which lead to the tasks of any moment. */
import type { StatSeries } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { finerMinutes, minutesIn, plottedPoints } from "../plotted-points.ts";
import { linkHere, linkTo, route } from "../state.ts";
import { Answer } from "./basics.tsx";
import { Chart, periodText } from "./chart.tsx";

const MINUTE_MS = 60_000;
const SPANS = [
  ["15", "15 min"],
  ["60", "1 hour"],
  ["180", "3 hours"],
  ["1440", "1 day"],
  ["10080", "7 days"],
  ["43200", "30 days"],
] as const;

/** Whose work is shown; without anything: that of all tasks. */
interface Whose {
  readonly queue?: string;
  readonly name?: string;
}

/** Plots of a time that one can choose. */
export function Work({ queue, name }: Whose) {
  const minutes = route.value.query.get("minutes") ?? "60";
  const chosen = useAnswer("stats", { minutes: Number(minutes) || 60, queue, name });
  const finer = chosen.answer && finerMinutes(chosen.answer);
  const byMinute = useAnswer("stats", finer ? { minutes: finer, queue, name } : undefined);
  const stats = finer ? byMinute : chosen;
  const whose = { ...(queue && { queue }), ...(name && { name }) };
  return (
    <section aria-label="Work done">
      <div class="spans">
        <nav class="switch" aria-label="Time shown">
          {SPANS.map(([each, text]) => (
            <a
              key={each}
              href={linkHere({ minutes: each })}
              aria-current={each === minutes ? "true" : undefined}
            >
              {text}
            </a>
          ))}
        </nav>
        {stats.answer && <Peaks of={stats.answer} whose={whose} />}
      </div>
      <Answer
        of={stats}
        isEmpty={({ firstAt }) => firstAt === undefined}
        empty="No statistics yet. Workers record them after each minute in which they ran tasks."
      >
        {(series) => <Plots of={series} whose={whose} />}
      </Answer>
    </section>
  );
}

/** The tasks that were active between two moments. */
function linkToWork(from: number, to: number, whose: Whose): string {
  const [since, until] = [from, to].map((ms) => new Date(ms).toISOString());
  return linkTo("tasks", undefined, { tab: "recent", since, until, ...whose });
}

/** Shortens a commit hash as Git does. */
export function releaseText(release: string): string {
  return release.replace(/\b([\da-f]{7})[\da-f]{33,}\b/, "$1");
}

interface Plotted {
  readonly of: StatSeries;
  readonly whose: Whose;
}

type Point = StatSeries["points"][number];

const PEAKS: readonly (readonly [title: string, of: (point: Point) => number])[] = [
  ["Most failures", ({ failed }) => failed],
  ["Most work", ({ succeeded, failed, retried }) => succeeded + failed + retried],
  ["Longest wait", ({ wait }) => wait?.[1] ?? 0],
];

/** The periods that stand out, as links to their tasks, and the latest release. */
function Peaks({ of: { points, everyMs = MINUTE_MS, releases }, whose }: Plotted) {
  const latest = releases?.at(-1);
  return (
    <>
      {PEAKS.map(([title, of]) => {
        const [peak] = points.toSorted((a, b) => of(b) - of(a));
        if (!peak || of(peak) === 0) return null;
        const from = Date.parse(peak.at);
        return (
          <span key={title}>
            {title}: <a href={linkToWork(from, from + everyMs, whose)}>{periodText(from)}</a>
          </span>
        );
      })}
      {latest && (
        <span title={latest.release}>
          Release {releaseText(latest.release)}: {periodText(Date.parse(latest.at))}
        </span>
      )}
    </>
  );
}

const TIMES = [
  ["Wait time", "wait", "meanWait"],
  ["Run time", "run", "meanRun"],
] as const;

/** The plots themselves. A click leads to the tasks of that period, a drag to those of several. */
function Plots({ of: series, whose }: Plotted) {
  const { everyMs = MINUTE_MS, releases = [], now } = series;
  const points = plottedPoints(series);
  const startMs = Date.parse(points[0]?.at ?? now);
  const pick = (of: (point: Point) => number | undefined) =>
    points.map((point) => of(point) ?? null);
  const rate = (count: "succeeded" | "retried" | "failed") =>
    pick((point) => Number((point[count] / minutesIn(point, series)).toFixed(3)));
  const shared = {
    times: points.map(({ at }) => at),
    marks: releases
      .map(({ at, release }) => ({ at: Date.parse(at), text: releaseText(release) }))
      .filter(({ at }) => at >= startMs),
    open: (from: number, to: number) => {
      location.hash = linkToWork(from, to + everyMs, whose);
    },
  };
  return (
    <div class="charts">
      <Chart
        title="Attempts per minute"
        unit=""
        {...shared}
        series={[
          { name: "succeeded", colour: "good", values: rate("succeeded"), fill: true },
          { name: "retried", colour: "warn", values: rate("retried") },
          { name: "failed", colour: "bad", values: rate("failed") },
        ]}
      />
      {TIMES.map(([title, time, mean]) => (
        <Chart
          key={title}
          title={title}
          unit="s"
          {...shared}
          series={[
            { name: "mean", colour: "accent", values: pick((point) => point[mean]), fill: true },
            {
              name: "95th percentile, at most",
              colour: "warn",
              values: pick((point) => point[`${time}Bounds`]?.p95[1]),
            },
          ]}
        />
      ))}
    </div>
  );
}
