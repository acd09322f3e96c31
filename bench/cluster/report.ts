import type { Outcome } from "../peers/figures.ts";
import { aroundMarks, insertReport, row, shown } from "../peers/report/markdown.ts";
import type { Load } from "./loads.ts";

/** Names the marks around all tables in bench/RESULTS.md. */
export const MARK = "cluster";

const COLUMNS = {
  workers: "workers",
  tasks: "tasks",
  waitP50: "wait p50 [ms]",
  waitP90: "p90",
  waitMax: "max",
  statements: "statements",
  commits: "workers' commits",
  workersKb: "kB to workers",
  producersKb: "kB to producers",
  serverMs: "server's CPU [ms]",
  workersMs: "workers' CPU",
  producersMs: "producers' CPU",
  connections: "connections",
} as const;

type Column = keyof typeof COLUMNS;

const WHOLE_NUMBERS: readonly Column[] = ["workers", "tasks", "connections"];

/** What was measured. A figure that is absent or not finite is shown as a dash. */
export type Figures = { readonly [Name in Column]?: number | undefined };

/** A system's title, and the table that its rows belong to. */
export interface Subject {
  readonly title: string;
  readonly load: Load;
  readonly queues: number;
}

/** The figures for one number of workers, or the reason why there are none. */
export interface Row extends Subject, Pick<Outcome, "absent"> {
  readonly figures?: Figures;
}

/** The Markdown for one load and number of queues. */
export interface Table {
  readonly mark: string;
  readonly text: string;
}

/** A row as a line of its table, or as a note below it. */
export function lineOf({ title, figures = {}, absent }: Row): string {
  if (absent) {
    const [why = ""] = absent.why.split("\n");
    const verdict = absent.kind === "failed" ? "Failed" : "Not here";
    return `- ${verdict}: ${title}: ${why.replace(/\.$/, "")}.`;
  }
  const cells = (Object.keys(COLUMNS) as Column[]).map((name) =>
    WHOLE_NUMBERS.includes(name) ? String(figures[name] ?? "–") : shown(figures[name]),
  );
  return row([title, ...cells]);
}

/** The tables of a run. Rows with the same number of workers are adjacent. */
export function tablesOf(rows: readonly Row[]): readonly Table[] {
  const markOf = ({ load, queues }: Subject) => `${MARK}-${load.name}-${queues}`;
  const subjects = new Map(rows.map((each) => [markOf(each), each]));
  return [...subjects].map(([mark, subject]) => {
    const own = rows.filter((each) => markOf(each) === mark);
    return { mark, text: textOf(subject, own) };
  });
}

function textOf({ load, queues }: Subject, rows: readonly Row[]): string {
  const titles = Object.values(COLUMNS);
  const workersOf = ({ figures }: Row) => figures?.workers ?? 0;
  const measured = rows.filter(({ absent }) => !absent).sort((a, b) => workersOf(a) - workersOf(b));
  const notes = rows.filter(({ absent }) => absent).map(lineOf);
  const lines = [
    `### ${load.title}, ${queues === 1 ? "one queue" : `${queues} queues`}`,
    "",
    row([`costs of a ${load.name === "idle" ? "second" : "task"}`, ...titles]),
    row(["---", ...titles.map(() => "---:")]),
    ...measured.map(lineOf),
    "",
    ...notes,
  ];
  return `${lines.join("\n").trimEnd()}\n`;
}

/** Replaces these tables in the page, or adds them, each followed by `run`. Other tables stay. */
export function insertTables(page: string, tables: readonly Table[], run: string): string {
  let updated = page;
  for (const { mark, text } of tables) {
    const begin = `<!-- ${mark}: begin -->`;
    if (!updated.includes(begin)) {
      const [, rest] = aroundMarks(updated, MARK);
      updated = `${updated.slice(0, -rest.length)}${begin}<!-- ${mark}: end -->\n\n${rest}`;
    }
    updated = insertReport(updated, `${text}\n${run}`, mark, false);
  }
  return updated;
}
