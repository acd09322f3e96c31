import type { FigureName } from "../figures.ts";
import { type Report, row, shown, spreadIn } from "./markdown.ts";

/** So many times the figure of another contender, in the same scenario. */
interface Aim {
  /** Whose figure it is, if not that of etask on this store. */
  readonly own?: string;
  /** Absent: the bounds are for the figure itself. */
  readonly beside?: string;
  readonly atLeast?: number;
  readonly atMost?: number;
}

/** What etask aims at in one figure of a scenario, on each of its stores. */
interface Goal {
  readonly what: string;
  readonly scenario: string;
  readonly figure: FigureName;
  readonly etcd?: Aim;
  readonly embedded?: Aim;
  readonly postgres?: Aim;
}

const STORES = { etcd: "etcd", embedded: "embedded", postgres: "PostgreSQL" } as const;

const PG_BOSS = "pg-boss";
const BULLMQ = "bullmq-aof";
const NOT_LATER: Aim = { beside: BULLMQ, atMost: 1 };

const GOALS: readonly Goal[] = [
  ...(
    [
      ["single enqueues", "singles"],
      ["bulk enqueues", "bulk"],
    ] as const
  ).flatMap(([what, scenario]): readonly Goal[] => [
    {
      what: `${what}, beside BullMQ`,
      scenario,
      figure: "rate",
      etcd: { beside: BULLMQ, atLeast: 1.5 },
      embedded: { beside: BULLMQ, atLeast: 1.8 },
    },
    {
      what: "… beside the bare store",
      scenario,
      figure: "rate",
      etcd: { beside: "raw-etcd", atLeast: 0.8 },
    },
  ]),
  {
    what: "bulk enqueues, beside pg-boss",
    scenario: "bulk",
    figure: "rate",
    postgres: { beside: PG_BOSS, atLeast: 1 },
  },
  {
    what: "processing, beside BullMQ",
    scenario: "drain",
    figure: "rate",
    etcd: { beside: BULLMQ, atLeast: 1.5 },
    embedded: { beside: BULLMQ, atLeast: 1.8 },
  },
  {
    what: "processing, beside pg-boss",
    scenario: "drain",
    figure: "rate",
    etcd: { beside: PG_BOSS, atLeast: 1 },
  },
  {
    what: "processing, beside graphile-worker, tuned",
    scenario: "drain",
    figure: "rate",
    embedded: { beside: "graphile-tuned", atLeast: 1 },
    postgres: { beside: "graphile-tuned", atLeast: 0.5 },
  },
  {
    what: "CPU time for a processed task, beside pg-boss",
    scenario: "drain",
    figure: "cpu",
    postgres: { beside: PG_BOSS, atMost: 1 },
  },
  ...(
    [
      ["start at 200 tasks a second, beside BullMQ", "startP50", 1.3, 0.8],
      ["… 99 of 100", "startP99", 1.5, 1.5],
      ["… CPU time of all processes", "cpu", 1.4, 0.7],
    ] as const
  ).map(([what, figure, onEtcd, embedded]) => ({
    what,
    scenario: "light",
    figure,
    etcd: { beside: BULLMQ, atMost: onEtcd },
    embedded: { beside: BULLMQ, atMost: embedded },
  })),
  {
    what: "… bytes written, beside Redis",
    scenario: "light",
    figure: "written",
    embedded: { beside: BULLMQ, atMost: 1.5 },
  },
  ...(
    [
      ["start at 200 tasks a second, beside pg-boss", "light", "startP50", { atMost: 1 }],
      ["… CPU time of the server", "light", "serverCpu", { atMost: 0.8 }],
      ["start without results, beside pg-boss", "unawaited", "startP50", { atMost: 1 }],
      ["one caller, beside pg-boss", "one-caller", "rate", { atLeast: 1 }],
      ["32 producers, beside pg-boss", "producers", "rate", { atLeast: 1 }],
    ] as const
  ).map(([what, scenario, figure, bound]): Goal => {
    return { what, scenario, figure, postgres: { beside: PG_BOSS, ...bound } };
  }),
  {
    what: "… beside pg-boss without NOTIFY",
    scenario: "producers",
    figure: "rate",
    postgres: { beside: "pg-boss-polling", atLeast: 1 },
  },
  ...(
    [
      ["kB of WAL for a task of 100 bytes", "task-cost", "wal", 2.5],
      ["kB of WAL for a task of 50 kB", "task-cost-50k", "wal", 70],
      ["transaction ids for a task", "task-cost", "xids", 3.5],
    ] as const
  ).map(([what, scenario, figure, atMost]) => ({ what, scenario, figure, postgres: { atMost } })),
  ...notLater("start within one process", "light", {
    embedded: { ...NOT_LATER, own: "etask-embedded-1" },
  }),
  ...notLater("start of tasks that are due at once", "due", {
    etcd: NOT_LATER,
    embedded: NOT_LATER,
  }),
  {
    what: "processing on three members, beside one",
    scenario: "drain",
    figure: "rate",
    etcd: { own: "etask-etcd-3", beside: "etask-etcd", atLeast: 0.75 },
  },
  ...(
    [
      ["a fan-out", "fan-out", "took"],
      ["chains", "chains", "workflows"],
      ["a chain by itself", "chain-alone", "took"],
      ["diamonds", "diamonds", "workflows"],
    ] as const
  ).flatMap(([what, scenario, figure]): readonly Goal[] => {
    const ahead = figure === "took" ? { atMost: 1 } : { atLeast: 1 };
    const besideBullMq = { beside: BULLMQ, ...ahead };
    const onEtcd = scenario === "chain-alone" ? { beside: BULLMQ, atMost: 1.2 } : besideBullMq;
    const besideCelery = { beside: "celery", ...ahead };
    return [
      {
        ...{ what: `${what}, beside BullMQ`, scenario, figure },
        ...{ etcd: onEtcd, embedded: besideBullMq },
      },
      {
        ...{ what: "… beside Celery", scenario, figure },
        ...{ etcd: besideCelery, embedded: besideCelery },
      },
    ];
  }),
  {
    ...{ what: "workflows of function steps, beside DBOS", scenario: "steps", figure: "workflows" },
    ...{ etcd: { beside: "dbos", atLeast: 2 }, embedded: { beside: "dbos", atLeast: 2 } },
  },
  ...(
    [
      ["tasks a second with a limit that never bites, beside none", "limit-wide", 0.8],
      ["… with 10,000 keys", "limit-keys", 0.8],
      ["work done with 10 at once, beside what is possible", "limit-places", 0.95],
      ["starts with 1,000 a second, beside what is possible", "limit-starts", 0.95],
    ] as const
  ).map(([what, scenario, atLeast]): Goal => {
    return { what, scenario, figure: "share", etcd: { atLeast }, embedded: { atLeast } };
  }),
];

/** The same aims for the median of the starts and for 99 of 100. */
function notLater(what: string, scenario: string, aims: Pick<Goal, "etcd" | "embedded">): Goal[] {
  return [
    { what: `${what}, beside BullMQ`, scenario, figure: "startP50", ...aims },
    { what: "… 99 of 100", scenario, figure: "startP99", ...aims },
  ];
}

/**
 * The goals of the scenarios and stores of a run, as lines of Markdown, if any. A goal keeps its
 * row where a peer is missing, because rows that begin with "…" continue the one above.
 */
export function goalLines(report: Report): readonly string[] {
  const played = report.scenarios.flatMap(({ variants }) => variants.map(({ key }) => key));
  const goals = GOALS.filter(({ scenario }) => played.includes(scenario));
  const stores = (Object.keys(STORES) as (keyof typeof STORES)[])
    .filter((store) => report.contenders.some(({ name }) => name.startsWith(`etask-${store}`)))
    .filter((store) => goals.some((goal) => goal[store]));
  const rows = goals
    .filter((goal) => stores.some((store) => goal[store]))
    .map((goal) => {
      const cells = stores.flatMap((store) => cellsOf(report, goal, `etask-${store}`, goal[store]));
      return row([goal.what, ...cells]);
    });
  if (rows.length === 0) return [];
  return [
    "### Goals",
    "",
    "From the medians of this run; a goal beside something else is a ratio.",
    "",
    row(["", ...stores.flatMap((store) => [`${STORES[store]}, goal`, "measured"])]),
    row(["---", ...stores.flatMap(() => ["---:", "---"])]),
    ...rows,
    "",
  ];
}

/** What was aimed at, and what was measured or whose figure is missing. */
function cellsOf(
  report: Report,
  { scenario, figure }: Goal,
  usual: string,
  aim: Aim | undefined,
): readonly [string, string] {
  if (aim === undefined) return ["", ""];
  const { own = usual, beside, atLeast = 0, atMost = Number.POSITIVE_INFINITY } = aim;
  const wanted = aim.atLeast === undefined ? `≤ ${atMost}` : `≥ ${atLeast}`;
  const value = spreadIn(report, own, scenario, figure)?.median;
  const other = beside ? spreadIn(report, beside, scenario, figure)?.median : 1;
  if (value === undefined) return [wanted, `no figure of \`${own}\``];
  if (other === undefined) return [wanted, `no figure of \`${beside}\``];
  const measured = value / other;
  const reached = measured >= atLeast && measured <= atMost;
  return [wanted, `**${shown(measured)}** ${reached ? "✓" : "missed"}`];
}
