import type { Command } from "commander";
import { byWhom } from "../../base/by-whom.ts";
import { ageText } from "../../base/duration.ts";
import type { QueueView } from "../../index.ts";
import { atOf, pastOption } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { addQueuesControl } from "./queues-control.ts";
import { addQueuesSet } from "./queues-set.ts";
import { runningText } from "./workers.ts";

interface ReadArguments extends GlobalOptions {
  readonly at?: string;
}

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
  queues
    .command("list")
    .description("Lists queues that have waiting or running tasks, a live worker or settings.")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask queues list\n")
    .action((_options, command: Command) => list(cli, command.optsWithGlobals<ReadArguments>()));
  queues
    .command("get")
    .description("Shows a queue and its settings.")
    .argument("<queue>", "queue name")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask queues get mail\n")
    .action((queue: string, _options, command: Command) =>
      get(cli, queue, command.optsWithGlobals<ReadArguments>()),
    );
  addQueuesControl(queues, cli);
  addQueuesSet(queues, cli);
}

async function list(cli: Cli, options: ReadArguments): Promise<void> {
  const { output } = cli;
  const queues = await withApp(cli, { ...options, reads: true }, (app) =>
    app.queues.list(atOf(options)),
  );
  if (output.json) {
    for (const queue of queues) output.record(queue);
    return;
  }
  if (queues.length === 0) {
    output.note("No queues: there are no waiting or running tasks and no workers.");
    return;
  }
  const now = cli.clock.now();
  const rows = queues.map((view) => [
    view.queue,
    waitingText(view),
    oldestText(view, now),
    runningText(view),
    String(view.workers),
    view.paused ? "paused" : "active",
  ]);
  output.table(["QUEUE", "WAITING", "OLDEST", "RUNNING", "WORKERS", "STATE"], rows);
}

async function get(cli: Cli, queue: string, options: ReadArguments): Promise<void> {
  const view = await withApp(cli, { ...options, reads: true }, (app) =>
    app.queues.get(queue, atOf(options)),
  );
  if (cli.output.json) cli.output.record(view);
  else for (const [name, text] of linesOf(view, cli.clock.now())) say(cli, name, text);
}

function say({ output }: Cli, name: string, text: string): void {
  output.line(`${name.padEnd(13)}${text}`);
}

function linesOf(view: QueueView, now: number): [string, string][] {
  const { paused, settings } = view;
  return [
    ["queue", view.queue],
    ["waiting", waitingText(view)],
    ["oldest", oldestText(view, now)],
    ["running", runningText(view)],
    ["workers", String(view.workers)],
    ["state", paused ? pausedText(paused) : "active"],
    ...Object.entries(settings).map(([name, value]): [string, string] => [
      name,
      typeof value === "object" ? JSON.stringify(value) : String(value),
    ]),
    ["revision", String(view.revision)],
  ];
}

function pausedText(paused: NonNullable<QueueView["paused"]>): string {
  return `paused since ${paused.at.toISOString()}${byWhom(paused)}`;
}

function waitingText({ waiting, waitingIdle }: QueueView): string {
  return waitingIdle === 0 ? String(waiting) : `${waiting} (${waitingIdle} idle)`;
}

function oldestText({ oldestAt, oldestExact }: QueueView, now: number): string {
  if (oldestAt === undefined) return "-";
  return `${ageText(now - oldestAt.getTime())}${oldestExact ? "" : "+"}`;
}
