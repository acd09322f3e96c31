/**
 * Defines `etask queues`. `addOperations` generates the subcommands and their flags from the app's
 * table of operations. This file adds their examples, and either `render`, which prints the result,
 * or `act`, which replaces the whole action.
 */
import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import { byWhom } from "../../base/text/by-whom.ts";
import { counted } from "../../base/text/counted.ts";
import { ageText } from "../../base/time/duration.ts";
import type { PauseView, QueueView } from "../../index.ts";
import { requireQueue } from "../../task/keys/names.ts";
import type { Cli } from "../cli.ts";
import {
  addOperations,
  type CommandRun,
  perform,
  print,
  printChanged,
} from "../operation-commands.ts";
import { noteUselessPause } from "../pause-notes.ts";
import { SET_QUEUE } from "./queues-set.ts";
import { runningText } from "./workers.ts";

/** Interval at which a purge reports its progress. */
const PROGRESS_MS = 2_000;

const PURGE_NOTES = `
Permanently removes all waiting tasks of the queue; running tasks continue. For a long queue it
prints its progress every two seconds. If it is interrupted, the tasks removed so far stay removed.
`;

const EXAMPLES = `
Examples:
  $ etask queues list
  $ etask queues pause mail --reason 'relay is down'
`;

/** Adds `etask queues` with its subcommands. */
export function addQueues(program: Command, cli: Cli): void {
  const queues = program
    .command("queues")
    .summary("list, pause, drain, purge and configure queues")
    .description("Manages queues.")
    .addHelpText("after", EXAMPLES);
  addOperations(queues, cli, {
    list: { examples: [""], render: printQueues },
    get: { examples: ["mail"], render: printQueue },
    pause: { examples: ["mail --reason 'relay is down'"], act: pause },
    resume: { examples: ["mail"], render: printChanged("is active") },
    drain: {
      notes: "The queue stays paused even if --timeout expires or the command is interrupted.",
      examples: ["mail --timeout 5m"],
      render: ({ output }, { queue }: QueueView) =>
        output.line(`${queue} is paused and has no running tasks`),
    },
    purge: { notes: PURGE_NOTES, examples: ["mail --confirm mail"], act: purge },
    set: SET_QUEUE,
  });
}

async function pause(run: CommandRun): Promise<void> {
  print(run, await perform(run, "queues.pause", run.input), printChanged("is paused"));
  await noteUselessPause(run, requireQueue(run.input.queue));
}

async function purge(run: CommandRun): Promise<void> {
  const { clock, output } = run.cli;
  const queue = requireQueue(run.input.queue);
  if (run.input.confirm === undefined) {
    throw new InvalidOptionsError(
      `This permanently removes the waiting tasks of ${queue}. To confirm, add --confirm ${queue}.`,
    );
  }
  let reportedAt = clock.now();
  const onProgress = ({ done: removed }: { readonly done: number }) => {
    if (clock.now() < reportedAt + PROGRESS_MS) return;
    reportedAt = clock.now();
    output.note(`${counted(removed, "task")} removed so far`, { removed });
  };
  const done = await perform<{ removed: number }>(run, "queues.purge", run.input, { onProgress });
  print(run, done, () => output.line(`${counted(done.removed, "task")} removed from ${queue}`));
}

function printQueues({ output, clock }: Cli, { items }: { items: readonly QueueView[] }): void {
  const now = clock.now();
  const rows = items.map((view) => [
    view.queue,
    waitingText(view),
    oldestText(view, now),
    runningText(view),
    countText(view.scheduled, view.scheduledExact),
    countText(view.failed, view.failedExact),
    String(view.workers),
    view.paused ? "paused" : "active",
  ]);
  const none = "No queues: there are no waiting or running tasks and no workers.";
  const head = ["QUEUE", "WAITING", "OLDEST", "RUNNING", "SCHEDULED", "FAILED", "WORKERS", "STATE"];
  output.table(head, rows, none);
}

function printQueue({ output, clock }: Cli, view: QueueView): void {
  const settings = Object.entries(view.settings).map(([name, value]) => [
    name,
    typeof value === "object" ? JSON.stringify(value) : String(value),
  ]);
  const facts = {
    queue: view.queue,
    waiting: waitingText(view),
    oldest: oldestText(view, clock.now()),
    running: runningText(view),
    scheduled: countText(view.scheduled, view.scheduledExact),
    failed: countText(view.failed, view.failedExact),
    workers: String(view.workers),
    state: view.paused ? pausedText(view.paused) : "active",
    ...Object.fromEntries(settings),
    revision: String(view.revision),
  };
  output.facts(facts, 13);
}

/** A count, with `+` if it is only a lower bound. */
function countText(count: number, isExact: boolean): string {
  return `${count}${isExact ? "" : "+"}`;
}

/** Since when something is paused, by whom and why. */
export function pausedText(paused: PauseView): string {
  return `paused since ${paused.at.toISOString()}${byWhom(paused)}`;
}

function waitingText({ waiting, waitingIdle, onlyPaused }: QueueView): string {
  if (onlyPaused) return `${waiting} (type paused)`;
  return waitingIdle === 0 ? String(waiting) : `${waiting} (${waitingIdle} idle)`;
}

function oldestText({ oldestAt, oldestExact }: QueueView, now: number): string {
  if (oldestAt === undefined) return "-";
  return `${ageText(now - oldestAt.getTime())}${oldestExact ? "" : "+"}`;
}
