/** The text that the command prints about clusters. */
import type { Report } from "../world/run.ts";
import type { ClusterPlan } from "./plan.ts";

/** Mark the lines of a trace that show commits, and changes of workers. */
const TIMELINE = [" @", " [w"];

/** The costs of a task, from the counts of one or more worlds. */
export function costText(played: Readonly<Record<string, number>>): string {
  const each = (what: string) => ((played[what] ?? 0) / (played["started tasks"] || 1)).toFixed(2);
  const commits = each("workers' commits");
  return `per started task: ${commits} commits of workers, ${each("lost takes")} lost takes`;
}

/** The workers and queues of a plan. */
export function clusterText({ workers, queueConcurrency = {} }: ClusterPlan): string[] {
  const round = (_key: string, value: unknown) =>
    typeof value === "number" ? Math.round(value) : value;
  return [
    ...workers.map((worker, index) => `w${index + 1}: ${JSON.stringify(worker, round)}`),
    `concurrency of queues: ${JSON.stringify(queueConcurrency)}`,
  ];
}

/** The commits and handlers of the last `ms`, and all events of the worker named `verbose`. */
export function timelineOf(report: Omit<Report, "plan">, ms: number, verbose?: string): string[] {
  const { trace, virtualMs } = report;
  const marks = verbose === undefined ? TIMELINE : [...TIMELINE, ` ${verbose}.1 `];
  return trace
    .last(trace.count, ...marks)
    .filter((line) => Number.parseFloat(line) >= virtualMs - ms && !/(>|answer:) commit/.test(line))
    .map(shorten);
}

function shorten(line: string): string {
  return line
    .replaceAll(/ [+-](hand|expire)\/[^ ;]+/g, "")
    .replaceAll(/(\/\d)[0-9A-Z]{22}([0-9A-Z]{4})/g, "$1…$2")
    .replaceAll(/;+/g, ";");
}
