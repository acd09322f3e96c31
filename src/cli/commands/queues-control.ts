import type { Command } from "commander";
import { counted } from "../../base/counted.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { PauseOptions, QueueChange } from "../../index.ts";
import { requireQueue } from "../../task/keys/names.ts";
import { durationArgument, ifRevisionOf, ifRevisionOption } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";

interface ResumeArguments extends GlobalOptions {
  readonly ifRevision?: string;
}

interface PauseArguments extends ResumeArguments, Omit<PauseOptions, "ifRevision"> {}

interface DrainArguments extends PauseArguments {
  readonly timeout?: string;
}

interface PurgeArguments extends GlobalOptions {
  readonly confirm?: string;
  readonly includeScheduled?: boolean;
}

const DRAIN_EXAMPLES = `
The queue stays paused even if --timeout expires or the command is interrupted.

Example:
  $ etask queues drain mail --timeout 5m
`;

const PURGE_EXAMPLES = `
Permanently removes all waiting tasks of the queue; running tasks continue. For a long queue it
prints its progress every two seconds. If it is interrupted, the tasks removed so far stay removed.

Example:
  $ etask queues purge mail --confirm mail
`;

/** Interval at which a purge reports its progress. */
const PROGRESS_MS = 2_000;

/** Adds `etask queues pause`, `resume`, `drain` and `purge`. */
export function addQueuesControl(queues: Command, cli: Cli): void {
  queues
    .command("pause")
    .description("Pauses a queue: no new tasks start, and running tasks continue.")
    .argument("<queue>", "queue name")
    .option("--reason <text>", "the reason to record")
    .option("--by <text>", "the name to record as the author")
    .addOption(ifRevisionOption())
    .addHelpText("after", "\nExample:\n  $ etask queues pause mail --reason 'relay is down'\n")
    .action((queue: string, _options, command: Command) =>
      pause(cli, queue, command.optsWithGlobals<PauseArguments>()),
    );
  queues
    .command("resume")
    .description("Resumes a paused queue.")
    .argument("<queue>", "queue name")
    .addOption(ifRevisionOption())
    .addHelpText("after", "\nExample:\n  $ etask queues resume mail\n")
    .action((queue: string, _options, command: Command) =>
      resume(cli, queue, command.optsWithGlobals<ResumeArguments>()),
    );
  queues
    .command("drain")
    .description("Pauses a queue and waits for its running tasks to finish. It stays paused.")
    .argument("<queue>", "queue name")
    .option("--reason <text>", "the reason to record")
    .option("--by <text>", "the name to record as the author")
    .option("--timeout <duration>", "maximum time to wait (default: no limit)")
    .addHelpText("after", DRAIN_EXAMPLES)
    .action((queue: string, _options, command: Command) =>
      drain(cli, queue, command.optsWithGlobals<DrainArguments>()),
    );
  queues
    .command("purge")
    .description("Permanently removes a queue's waiting tasks.")
    .argument("<queue>", "queue name")
    .option("--confirm <queue>", "repeat the queue name to confirm (required)")
    .option("--include-scheduled", "also remove scheduled tasks")
    .addHelpText("after", PURGE_EXAMPLES)
    .action((queue: string, _options, command: Command) =>
      purge(cli, queue, command.optsWithGlobals<PurgeArguments>()),
    );
}

/** Prints the result of a change. */
export function sayChange(
  { output }: Cli,
  name: string,
  change: Pick<QueueChange, "revision" | "changed">,
  what: string,
): void {
  if (output.json) output.record(change);
  else if (change.changed) output.line(`${name} ${what} as of revision ${change.revision}`);
  else output.line(`${name} ${what} already; nothing changed`);
}

async function pause(cli: Cli, queue: string, options: PauseArguments): Promise<void> {
  const change = await withApp(cli, options, (app) => app.queues.pause(queue, saidIn(options)));
  sayChange(cli, queue, change, "is paused");
}

async function resume(cli: Cli, queue: string, options: ResumeArguments): Promise<void> {
  const change = await withApp(cli, options, (app) =>
    app.queues.resume(queue, ifRevisionOf(options)),
  );
  sayChange(cli, queue, change, "is active");
}

async function drain(cli: Cli, queue: string, options: DrainArguments): Promise<void> {
  const { timeout } = options;
  const change = await withApp(cli, options, (app) =>
    app.queues.drain(queue, {
      ...saidIn(options),
      ...(timeout !== undefined && { timeout: durationArgument(timeout) }),
    }),
  );
  if (cli.output.json) cli.output.record(change);
  else cli.output.line(`${queue} is paused and has no running tasks`);
}

async function purge(cli: Cli, queue: string, options: PurgeArguments): Promise<void> {
  const { confirm, includeScheduled = false } = options;
  requireQueue(queue);
  if (confirm === undefined) {
    throw new InvalidOptionsError(
      `This permanently removes the waiting tasks of ${queue}. To confirm, add --confirm ${queue}.`,
    );
  }
  const { clock, output } = cli;
  let saidAt = clock.now();
  const onProgress = (removed: number) => {
    if (clock.now() < saidAt + PROGRESS_MS) return;
    saidAt = clock.now();
    output.note(`${counted(removed, "task")} removed so far`, { removed });
  };
  const removed = await withApp(cli, options, (app) =>
    app.queues.purge(queue, { confirm, includeScheduled, onProgress }),
  );
  if (output.json) output.record({ queue, removed });
  else output.line(`${counted(removed, "task")} removed from ${queue}`);
}

function saidIn({ reason, by, ...seen }: PauseArguments): PauseOptions {
  return {
    ...(reason !== undefined && { reason }),
    ...(by !== undefined && { by }),
    ...ifRevisionOf(seen),
  };
}
