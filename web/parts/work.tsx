/** The work of the last minutes or hours as plots, which lead to the tasks of any moment. */
import type { StatSeries } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { linkHere, linkTo, route } from "../state.ts";
import { Answer } from "./basics.tsx";
import { Chart } from "./chart.tsx";
import { minuteText } from "./time.tsx";

const MINUTE_MS = 60_000;
const SPANS = [
  ["15", "15 min"],
  ["60", "1 hour"],
  ["180", "3 hours"],
] as const;

/** Whose work is shown; without anything: that of all tasks. */
interface Whose {
  readonly queue?: string;
  readonly name?: string;
}

/** Plots of a time that one can choose. */
export function Work({ queue, name }: Whose) {
  const minutes = route.value.query.get("minutes") ?? "60";
  const stats = useAnswer("stats", { minutes: Number(minutes) || 60, queue, name });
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
        {stats.answer && <Peaks of={stats.answer.points} whose={whose} />}
      </div>
      <Answer of={stats}>{(series) => <Plots of={series} whose={whose} />}</Answer>
    </section>
  );
}

/** The tasks that were active between two moments. */
function linkToWork(from: number, to: number, whose: Whose): string {
  const [since, until] = [from, to].map((ms) => new Date(ms).toISOString());
  return linkTo("tasks", undefined, { tab: "recent", since, until, ...whose });
}

type Point = StatSeries["points"][number];

const PEAKS: readonly (readonly [title: string, of: (point: Point) => number])[] = [
  ["Most failures", ({ failed }) => failed],
  ["Most work", ({ succeeded, failed, retried }) => succeeded + failed + retried],
  ["Longest wait", ({ wait }) => wait?.[1] ?? 0],
];

/** The minutes that stand out, as links to their tasks. */
function Peaks({ of: points, whose }: { readonly of: readonly Point[]; readonly whose: Whose }) {
  return (
    <>
      {PEAKS.map(([title, of]) => {
        const [peak] = points.toSorted((a, b) => of(b) - of(a));
        if (!peak || of(peak) === 0) return null;
        const from = Date.parse(peak.at);
        return (
          <span key={title}>
            {title}: <a href={linkToWork(from, from + MINUTE_MS, whose)}>{minuteText(from)}</a>
          </span>
        );
      })}
    </>
  );
}

/** The plots themselves. A click leads to the tasks of that minute, a drag to those of a time. */
export function Plots({
  of: { points },
  whose = {},
}: {
  readonly of: StatSeries;
  readonly whose?: Whose;
}) {
  const times = points.map(({ at }) => at);
  const pick = (of: (point: Point) => number | undefined) =>
    points.map((point) => of(point) ?? null);
  const open = (from: number, to: number) => {
    location.hash = linkToWork(from, to + MINUTE_MS, whose);
  };
  return (
    <div class="charts">
      <Chart
        title="Attempts per minute"
        unit=""
        times={times}
        open={open}
        series={[
          {
            name: "succeeded",
            colour: "good",
            values: pick((point) => point.succeeded),
            fill: true,
          },
          { name: "retried", colour: "warn", values: pick((point) => point.retried) },
          { name: "failed", colour: "bad", values: pick((point) => point.failed) },
        ]}
      />
      <Chart
        title="Wait time (approximate)"
        unit="s"
        times={times}
        open={open}
        series={[
          { name: "median", colour: "accent", values: pick((point) => point.wait?.[0]) },
          { name: "95th percentile", colour: "warn", values: pick((point) => point.wait?.[1]) },
        ]}
      />
    </div>
  );
}
