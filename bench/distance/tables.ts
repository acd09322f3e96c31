/** The tables of a run. Each system fills its column at its own pace. */
import { setMaxListeners } from "node:events";
import { say } from "../../scripts/setup.mjs";
import { spreadOf } from "../peers/figures.ts";
import { row as lineOf } from "../peers/report/markdown.ts";
import { Link } from "../relayed/link.ts";
import { measureSideBySide } from "../relayed/side-by-side.ts";
import { Deployment } from "./deployment.ts";
import type { Row } from "./rows.ts";
import type { System } from "./systems.ts";

/** The cell of a row that failed, and of the system's later rows. */
export const FAILED = "failed";

/** A row with its number of workers. */
type Trial = Row & { readonly workers: number };

/** Rows that are printed together. */
export interface Table {
  readonly title: string;
  readonly trials: readonly Trial[];
}

/** The results of one system, without the rows that it lacks. */
export interface Column {
  readonly title: string;
  readonly cells: ReadonlyMap<Trial, string>;
}

/** The tables that have any of `rows`, in the order in which they are measured. */
export function tablesOf(rows: readonly Row[], counts: readonly number[]): readonly Table[] {
  const tableOf = (group: Row["group"], workers: number, title: string): Table => ({
    title,
    trials: rows.filter((row) => row.group === group).map((row) => ({ ...row, workers })),
  });
  return [
    ...counts.map((count) => tableOf("work", count, `round trips in a row, workers: ${count}`)),
    tableOf("opening", 1, "round trips in a row, in a new process"),
    tableOf("wire", 3, "kB on the wire, workers: 3"),
  ].filter(({ trials }) => trials.length > 0);
}

/** Measures all systems at once, and prints each figure as it comes. */
export function measureTables(
  systems: readonly System[],
  tables: readonly Table[],
  roundTripMs: number,
): Promise<Column[]> {
  const exclusively = createMutex();
  return measureSideBySide(systems, async (system, signal) => {
    setMaxListeners(0, signal);
    const trials = tables
      .flatMap((table) => table.trials)
      .filter(({ name }) => !system.lacks.includes(name));
    const cells = new Map(trials.map((trial) => [trial, FAILED]));
    const link = new Link(0);
    await using server = await system.startDistant(link);
    await using deployment = new Deployment({ system, server, link, roundTripMs, signal });
    try {
      for (const trial of trials) {
        const measure = () => trial.measure(deployment, trial.workers);
        const spread = spreadOf(await (trial.isExclusive ? exclusively(measure) : measure()));
        if (spread === undefined) throw new Error(`${trial.name} has no samples. Raise --rtt.`);
        cells.set(trial, rounded(spread.median));
        say(
          `${Math.round(process.uptime())} s, ${system.name}, workers: ${trial.workers}, ` +
            `${trial.name}: ${cells.get(trial)} (${rounded(spread.min)} to ${rounded(spread.max)})`,
        );
      }
    } catch (error) {
      signal.throwIfAborted();
      say(`${system.name} failed: ${error}`);
    }
    return { title: system.title, cells };
  });
}

/** A table as Markdown. */
export function textOf({ title, trials }: Table, columns: readonly Column[]): string {
  const lines = [
    [title, ...columns.map((column) => column.title)],
    ["---", ...columns.map(() => "---:")],
    ...trials.map((trial) => [trial.title, ...columns.map(({ cells }) => cells.get(trial) ?? "–")]),
  ];
  return lines.map(lineOf).join("\n");
}

function rounded(value: number): string {
  return String(Math.round(value * 10) / 10);
}

/** Returns a function that runs one action at a time. */
function createMutex(): <Result>(action: () => Promise<Result>) => Promise<Result> {
  let last: Promise<unknown> = Promise.resolve();
  return (action) => {
    const result = last.then(action);
    last = result.catch(() => {});
    return result;
  };
}
