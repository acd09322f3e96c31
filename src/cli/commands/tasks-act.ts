import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { CancelReceipt } from "../../index.ts";
import {
  atOption,
  durationArgument,
  ifRevisionOf,
  ifRevisionOption,
  readInput,
  wholeNumber,
} from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { actOnEach } from "../failure.ts";
import { loadTasksIn, type WithTasks } from "../load-tasks.ts";
import { addManyOptions, filterUnlessIds, type ManyArguments, sayMany } from "../many-tasks.ts";

interface CancelArguments extends GlobalOptions, ManyArguments {
  readonly reason?: string;
  readonly by?: string;
  readonly grace?: string;
  readonly ifRevision?: string;
}

interface EditArguments extends WithTasks, Omit<ManyArguments, "queue"> {
  readonly input?: string;
  readonly priority?: string;
  readonly queue?: string;
  readonly in?: string;
  readonly at?: string;
  readonly ifRevision?: string;
}

const CANCEL_EXAMPLES = `
A waiting task is cancelled immediately. For a running task, the request is stored and its worker
signals the handler; after the grace period the task is cancelled regardless. If the handler
finishes first, its outcome stands. Cancelling a cancelled or finished task is not an error.

Example:
  $ etask tasks cancel node-7/sdb --reason 'disk was replaced' --by anna --grace 30s
  $ etask tasks cancel --queue mail --name newsletter --dry-run
`;

const EDIT_EXAMPLES = `
Running and finished tasks cannot be edited.

With filters instead of an id, edits every matching task. --from-queue filters by queue;
--queue sets the new queue.

Examples:
  $ etask tasks edit node-7/sdb --input '{"device":"/dev/sdc"}' --priority 9
  $ etask tasks edit node-7/sdb --in 2h
  $ etask tasks edit --from-queue mail --state scheduled --in 0
  $ etask tasks edit node-7/sdb --at 2030-01-31T09:00:00Z --queue slow
`;

/** Adds `etask tasks cancel` and `edit`. */
export function addTasksAct(tasks: Command, cli: Cli): void {
  const cancelling = tasks
    .command("cancel")
    .description("Cancels unfinished tasks.")
    .argument("[ids...]", "task ids; omit to select by filters");
  addManyOptions(cancelling)
    .option("--reason <text>", "the reason to record")
    .option("--by <text>", "the name to record as the author")
    .option("--grace <duration>", "how long a running handler has to stop (default: 10s)")
    .addOption(ifRevisionOption())
    .addHelpText("after", CANCEL_EXAMPLES)
    .action((ids: readonly string[], _options, command: Command) =>
      cancel(cli, ids, command.optsWithGlobals<CancelArguments>()),
    );
  const editing = tasks
    .command("edit")
    .description("Changes the input, queue, priority or start time of waiting or scheduled tasks.")
    .argument("[id]", "task id; omit to select by filters");
  addManyOptions(editing, "--from-queue")
    .option("--input <json>", "new input: JSON, @FILE, or - for stdin")
    .option("--app <file>", "app module, to validate the new input")
    .option("--queue <name>", "move to this queue")
    .option("--priority <n>", "new priority, 0 to 9; 9 runs first")
    .option("--in <duration>", "run after this delay; 0 means now")
    .addOption(atOption())
    .addOption(ifRevisionOption())
    .addHelpText("after", EDIT_EXAMPLES)
    .action((id: string | undefined, _options, command: Command) =>
      edit(cli, id, command.optsWithGlobals<EditArguments>()),
    );
}

async function cancel(cli: Cli, ids: readonly string[], given: CancelArguments): Promise<void> {
  const { output } = cli;
  const { reason, by, grace } = given;
  const filter = filterUnlessIds(ids, given, given.queue);
  const options = {
    ...(reason !== undefined && { reason }),
    ...(by !== undefined && { by }),
    ...(grace !== undefined && { grace: durationArgument(grace) }),
    ...ifRevisionOf(given),
  };
  await withApp(cli, given, ({ tasks }) => {
    if (filter) {
      return sayMany(cli, given, "cancelled", (many) => {
        return tasks.cancelMany(filter, { ...options, ...many });
      });
    }
    return actOnEach(cli, ids, async (id) => {
      const receipt = await tasks.cancel(id, options);
      if (output.json) output.record(receipt);
      else output.line(`${id} ${outcomeText(receipt)}`);
    });
  });
}

function outcomeText({ outcome, state }: CancelReceipt): string {
  switch (outcome) {
    case "cancelled":
      return "cancelled";
    case "requested":
      return "is running; cancellation requested";
    case "already-requested":
      return "is running; cancellation was already requested, nothing changed";
    case "ended":
      return `has already finished (${state}); nothing changed`;
  }
}

async function edit(cli: Cli, id: string | undefined, options: EditArguments): Promise<void> {
  const { output } = cli;
  const { queue, priority, in: delay, at } = options;
  const change = {
    ...(queue !== undefined && { queue }),
    ...(priority !== undefined && { priority: wholeNumber("--priority", priority) }),
    ...(delay !== undefined && { in: durationArgument(delay) }),
    ...(at !== undefined && { at }),
    ...(options.input !== undefined && { input: await readInput(options.input, cli.stdin) }),
  };
  const filter = filterUnlessIds(id === undefined ? [] : [id], options, options.fromQueue);
  if (Object.keys(change).length === 0) {
    throw new InvalidOptionsError(
      "Nothing to change: pass --input, --queue, --priority, --in or --at.",
    );
  }
  const seen = ifRevisionOf(options);
  const loaded = await loadTasksIn(options);
  await withApp(cli, { ...options, tasks: loaded }, async ({ tasks }) => {
    if (filter) {
      return sayMany(cli, options, "changed", (many) => tasks.editMany(filter, change, many));
    }
    const one = id as string;
    const revision = await tasks.edit(one, { ...change, ...seen });
    if (output.json) output.record({ id, revision });
    else output.line(`${id} changed`);
  });
}
