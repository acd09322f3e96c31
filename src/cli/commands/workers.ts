/**
 * `etask workers list` prints a table of the live workers, and `etask workers lost` one of the
 * workers that died while running tasks. The operations of the same names supply the data.
 */
import type { Command } from "commander";
import { ageText } from "../../base/time/duration.ts";
import type { LostWorkerView, Page, WorkerView } from "../../index.ts";
import type { Cli } from "../cli.ts";
import { addOperations } from "../operation-commands.ts";

/** How many task ids to print for each lost worker. */
const TASKS_SHOWN = 3;
/** The text in the column CAUSE for each way in which a worker can be lost. */
const HOW = {
  vanished: "vanished",
  crashed: "crashed",
  stopping: "killed during shutdown",
};

const EXAMPLES = `
Examples:
  $ etask workers list
  $ etask workers lost
`;

/** Adds `etask workers` with its subcommands. */
export function addWorkers(program: Command, cli: Cli): void {
  const workers = program
    .command("workers")
    .summary("list live and lost workers")
    .description("Shows live workers and workers that died while running tasks.")
    .addHelpText("after", EXAMPLES);
  addOperations(workers, cli, {
    list: { examples: [""], render: printLive },
    lost: { examples: [""], render: printLost },
  });
}

function printLost({ output, clock }: Cli, { items }: Page<LostWorkerView>): void {
  const now = clock.now();
  const rows = items.map(({ id, host = "-", pid = "-", at, how, count, tasks }) => {
    const named = tasks.slice(0, TASKS_SHOWN);
    const others = count > named.length ? [`and ${count - named.length} more`] : [];
    const text = [named.join(", "), ...others].join(" ");
    return [id, host, String(pid), ageText(now - at.getTime()), HOW[how ?? "vanished"], text];
  });
  const none = "No workers died while running tasks.";
  output.table(["ID", "HOST", "PID", "SINCE", "CAUSE", "TASKS"], rows, none);
}

function printLive({ output, clock }: Cli, { items: workers }: Page<WorkerView>): void {
  const now = clock.now();
  const hasReleases = workers.some(({ release }) => release);
  const rows = workers.map((worker) => [
    worker.id,
    worker.host,
    String(worker.pid),
    worker.queues.join(",") || "-",
    worker.kinds.join(",") || "-",
    concurrencyText(worker),
    runningText(worker),
    ageText(now - worker.startedAt.getTime()),
    ...(hasReleases ? [worker.release ?? "-"] : []),
    headroomText(worker),
  ]);
  const titles = ["ID", "HOST", "PID", "QUEUES", "TASK TYPES", "CONCURRENCY", "RUNNING", "SINCE"];
  if (hasReleases) titles.push("RELEASE");
  output.table([...titles, "IDLE WORK"], rows, "No live workers.");
  // `silent` describes a worker that seems unresponsive; `obstacle` is why it starts no task.
  for (const { id, obstacle, silent } of workers) {
    if (silent) output.line(`${id}: ${silent}`);
    if (silent || !obstacle) continue;
    const since = ageText(now - obstacle.at.getTime());
    output.line(`Worker ${id} has a free slot and ${obstacle.text}, for ${since}.`);
  }
}

function concurrencyText({ concurrency, scale }: WorkerView): string {
  return scale ? `${concurrency} (${scale.min}..${scale.max})` : String(concurrency);
}

/**
 * The column IDLE WORK: whether the worker's host has the spare capacity (`room`) to run idle
 * tasks, with the host's load when that answer last changed.
 */
function headroomText({ room, concurrency, scale }: WorkerView): string {
  if (!room) return "-";
  if (!room.idle) return `no: ${room.why.join("; ")}`;
  const only = concurrency === 1 && !scale ? ", with preempt only" : "";
  const percent = (share: number) => `${Math.round(share * 100)} %`;
  const details = [
    `CPU ${percent(room.cpu)} used`,
    `memory ${percent(room.memoryFree)} free`,
    // Missing on systems without this figure.
    ...(room.diskWait === undefined ? [] : [`disk wait ${percent(room.diskWait)}`]),
    `event loop delay ${room.eventLoopDelayMs} ms`,
  ];
  return `yes${only}: ${details.join(", ")}`;
}

/** The number of running tasks; a `+` marks a lower bound. */
export function runningText(view: { running: number; runningExact: boolean }): string {
  return `${view.running}${view.runningExact ? "" : "+"}`;
}
