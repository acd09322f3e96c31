/**
 * `etask tasks watch` prints one line for each change of the matching tasks until it is stopped,
 * and then prints the store revision from which `--after` continues without a gap.
 */

import type { Command } from "commander";
import { WATCH_FILTER } from "../../app/operations/method-operations.ts";
import { knownInput, type OperationInput } from "../../app/operations/operation.ts";
import type { TaskChange } from "../../index.ts";
import { redactStoreUrl } from "../../store/store-url.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { labelOf } from "../../task/read/label.ts";
import { wholeNumber } from "../arguments.ts";
import {
  type Cli,
  type GlobalOptions,
  isMissing,
  storeChoiceOf,
  storeUrlOf,
  withApp,
} from "../cli.ts";
import { addFlags } from "../flags.ts";
import { operationOf } from "../operation-commands.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { nameCell, STOPPING } from "../task-text.ts";

interface WatchArguments extends GlobalOptions {
  readonly after?: string;
}

const POLL_MS = 300;

const EXAMPLES = `
Prints one line per change, in order and without gaps, until SIGINT or SIGTERM. It then prints
the revision to continue from with --after. Several changes may share a revision.

Examples:
  $ etask tasks watch --prefix node-7/
  $ etask tasks watch --tag tenant:acme
  $ etask tasks watch --after 1042 --json
`;

/** Adds `etask tasks watch`. */
export function addTasksWatch(tasks: Command, cli: Cli): void {
  const command = tasks.command("watch").description("Streams task changes as they happen.");
  const readFilter = addFlags(command, WATCH_FILTER);
  command
    .option("--after <revision>", "start after this revision (default: now)")
    .addHelpText("after", EXAMPLES)
    .action(async () => {
      const given = command.optsWithGlobals();
      const filter = await readFilter(given, cli);
      await watch(cli, given, knownInput("tasks watch", operationOf("tasks.changes"), filter));
    });
}

async function watch(cli: Cli, options: WatchArguments, filter: OperationInput): Promise<void> {
  const { after, ...global } = await storeChoiceOf(cli, options);
  const { output } = cli;
  const given = after === undefined ? undefined : wholeNumber("--after", after);
  using stop = catchStopSignals(cli.clock);
  await untilStoreExists(cli, global, stop.signal);
  if (stop.signal.aborted) return;
  await withApp(cli, global, async (app) => {
    let revision = given ?? (await currentRevision(app.checkedStore));
    output.note(`Watching changes after revision ${revision}.`, { revision });
    const changes = app.tasks.watch({ ...filter, after: revision, signal: stop.signal });
    // After a stop signal, the iterator still yields the remaining changes of the current revision,
    // so continuing after that revision misses nothing.
    for await (const change of changes) {
      revision = change.revision;
      if (output.json) output.record(change);
      else output.line(changeText(change));
      await output.flushed();
    }
    output.note(`Stopped. Continue with --after ${revision}`, { revision });
  });
}

/** Waits until the store exists: a watch does not create it, and may start first. */
async function untilStoreExists(cli: Cli, global: GlobalOptions, stop: AbortSignal): Promise<void> {
  const url = storeUrlOf(cli, global);
  if (!isMissing(url)) return;
  cli.output.note(`The store ${redactStoreUrl(url)} does not exist yet. Waiting for it.`);
  while (!stop.aborted && isMissing(url)) await cli.clock.sleep(POLL_MS, stop).catch(() => {});
}

function changeText({ revision, id, kind, task }: TaskChange): string {
  const percent = task?.progress ? ` ${task.progress.percent}%` : "";
  const progress = task?.stopping ? ` ${STOPPING}` : percent;
  const what = task ? `${nameCell(task.name, labelOf(task))}  ${task.state}${progress}` : "";
  return `${revision}  ${kind.padEnd(8)}  ${id}  ${what}`.trimEnd();
}
