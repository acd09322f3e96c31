/** Plots of the work done over time. The library is loaded with the first plot. */
import { useEffect, useRef, useState } from "preact/hooks";
import type uPlot from "uplot";
import { durationText, minuteText } from "./time.tsx";

/** One line or area of a plot. */
export interface Series {
  readonly name: string;
  /** The name of a colour in the style sheet. */
  readonly colour: string;
  readonly values: readonly (number | null)[];
  readonly fill?: boolean;
}

/** A moment that a plot marks with a dashed line. */
export interface Mark {
  readonly at: number;
  readonly text: string;
}

const HEIGHT = 150;
const DAY = new Intl.DateTimeFormat([...navigator.languages], { month: "short", day: "numeric" });

/** A minute, with its day unless that is today. */
export function periodText(at: number): string {
  const isToday = DAY.format(at) === DAY.format(Date.now());
  return isToday ? minuteText(at) : `${DAY.format(at)}, ${minuteText(at)}`;
}

/** Draws lines over time, with the last values as text for screen readers. */
export function Chart({
  title,
  unit,
  times,
  series,
  marks,
  open,
}: {
  readonly title: string;
  readonly unit: string;
  readonly times: readonly string[];
  readonly series: readonly Series[];
  readonly marks: readonly Mark[];
  /** Called with the first and the last point that somebody has picked. */
  readonly open: (from: number, to: number) => void;
}) {
  const picked = useRef(open);
  picked.current = open;
  const marked = useRef(marks);
  marked.current = marks;
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [scheme, setScheme] = useState(0);
  const data = [
    times.map((time) => Date.parse(time) / 1_000),
    ...series.map(({ values }) => values),
  ];
  useEffect(() => {
    const dark = matchMedia("(prefers-color-scheme: dark)");
    const changed = () => setScheme((count) => count + 1);
    dark.addEventListener("change", changed);
    addEventListener("themechange", changed);
    return () => {
      dark.removeEventListener("change", changed);
      removeEventListener("themechange", changed);
    };
  }, []);
  useEffect(() => {
    const target = container.current;
    if (!target) return undefined;
    let gone = false;
    let sizes: ResizeObserver | undefined;
    import("uplot").then(({ default: Plot }) => {
      if (gone) return;
      plot.current = new Plot(
        {
          ...optionsOf(target, unit, series),
          ...pickingWith(picked),
          plugins: [{ hooks: { draw: (drawn) => drawMarks(drawn, marked.current) } }],
        },
        data as never,
        target,
      );
      sizes = new ResizeObserver(() => {
        plot.current?.setSize({ width: target.clientWidth, height: HEIGHT });
      });
      sizes.observe(target);
    });
    return () => {
      gone = true;
      sizes?.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [scheme, series.length, unit]);
  useEffect(() => plot.current?.setData(data as never));
  const last = series.map(({ name, values }) => `${name} ${values.at(-1) ?? 0} ${unit}`);
  return (
    <figure class="chart">
      <figcaption>
        <strong>{title}</strong>
        <span class="legend">
          {series.map(({ name, colour }) => (
            <span key={name} class={`key ${colour}`}>
              {name}
            </span>
          ))}
        </span>
      </figcaption>
      <div ref={container} role="img" aria-label={`${title}: ${last.join(", ")} most recently`} />
    </figure>
  );
}

/** Labels go from the newest mark to the oldest, and are left out where they have no room. */
function drawMarks(plot: uPlot, marks: readonly Mark[]): void {
  const { ctx, bbox } = plot;
  const gap = 4 * devicePixelRatio;
  let free = bbox.left + bbox.width;
  ctx.save();
  ctx.strokeStyle = getComputedStyle(document.body).color;
  ctx.fillStyle = ctx.strokeStyle;
  ctx.globalAlpha = 0.7;
  ctx.lineWidth = devicePixelRatio;
  ctx.textAlign = "left";
  ctx.textBaseline = "bottom";
  ctx.setLineDash([gap, gap]);
  for (const { at, text } of marks.toReversed()) {
    const x = Math.min(plot.valToPos(at / 1_000, "x", true), bbox.left + bbox.width);
    ctx.stroke(new Path2D(`M${x} ${bbox.top}v${bbox.height}`));
    const { width } = ctx.measureText(text);
    const left = Math.min(x - width / 2, free - width);
    if (left < 0 || x > free) continue;
    ctx.fillText(text, left, bbox.top - gap / 2);
    free = left - 2 * gap;
  }
  ctx.restore();
}

/** A click picks a point, and a drag the time between two. */
function pickingWith(open: {
  readonly current: (from: number, to: number) => void;
}): Pick<uPlot.Options, "cursor" | "hooks"> {
  const minuteAt = (plot: uPlot, left: number) => plot.data[0]?.[plot.posToIdx(left)] ?? 0;
  const pick = (plot: uPlot, left: number, right: number) =>
    open.current(minuteAt(plot, left) * 1_000, minuteAt(plot, right) * 1_000);
  return {
    cursor: { y: false, points: { size: 6 }, drag: { x: true, y: false, setScale: false } },
    hooks: {
      ready: [
        (plot) =>
          plot.over.addEventListener("click", () => {
            const { left = 0 } = plot.cursor;
            pick(plot, left, left);
          }),
      ],
      setSelect: [
        (plot) => {
          const { left, width } = plot.select;
          if (width > 0) pick(plot, left, left + width);
        },
      ],
    },
  };
}

/** A value without neighbours has no line, so it appears as a point. */
function isolatedIn({ data }: uPlot, series: number): number[] {
  const has = (n: number) => typeof data[series]?.[n] === "number";
  return [...data[0].keys()].filter((n) => has(n) && !has(n - 1) && !has(n + 1));
}

function tickText(tick: number, unit: string): string {
  if (tick === 0 || unit !== "s") {
    return tick.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
  }
  return durationText(tick * 1_000).replace(".0s", "s");
}

function timeTickText(at: Date): string {
  return at.getHours() + at.getMinutes() === 0 ? DAY.format(at) : minuteText(at.getTime());
}

/** Round distances between the ticks of a duration. */
const SECONDS = [
  ...[0.001, 0.01, 0.1, 1].flatMap((unit) => [unit, 2 * unit, 5 * unit]),
  ...[10, 30, 60, 120, 300, 600, 1_800, 3_600, 7_200, 21_600, 86_400, 604_800, 8_640_000],
];

/** The same for the time axis, whose labels have no seconds. */
const TIME_STEPS = [
  1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 7_200, 14_400, 21_600,
].map((minutes) => minutes * 60);

function optionsOf(target: HTMLElement, unit: string, series: readonly Series[]): uPlot.Options {
  // Resolved by the browser, because it depends on the colour scheme.
  const colour = (name: string, alpha = 1) => {
    target.style.color = `var(--${name})`;
    const [red, green, blue] = getComputedStyle(target).color.match(/[\d.]+/g) ?? [];
    return `rgba(${red}, ${green}, ${blue}, ${alpha})`;
  };
  const axis = {
    stroke: colour("faint"),
    grid: { stroke: colour("line"), width: 1 },
    ticks: { show: false },
    font: "11px system-ui",
  };
  return {
    width: target.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    scales: {
      y: {
        range: (_plot, _least, most) => [0, Math.max(unit === "s" ? 0.01 : 0, most * 1.1 || 1)],
      },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        incrs: TIME_STEPS,
        grid: { show: false },
        values: (_plot, ticks) => ticks.map((tick) => timeTickText(new Date(tick * 1_000))),
      },
      {
        ...axis,
        size: 58,
        space: 24,
        ...(unit === "s" && { incrs: SECONDS }),
        values: (_plot, ticks) => ticks.map((tick) => tickText(tick, unit)),
      },
    ],
    series: [
      {},
      ...series.map((each) => ({
        label: each.name,
        stroke: colour(each.colour),
        width: 1.5,
        spanGaps: false,
        points: { show: false, size: 4, filter: isolatedIn },
        ...(each.fill && { fill: colour(each.colour, 0.18) }),
      })),
    ],
  };
}
