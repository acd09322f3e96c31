import { type Command, Option } from "commander";
import type { ListOptions, TaskPage, TaskState } from "../../index.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { requireId } from "../../task/keys/names.ts";
import { TASK_STATES } from "../../task/records/state.ts";
import {
  atOf,
  durationArgument,
  ifRevisionOf,
  ifRevisionOption,
  pastOption,
  wholeNumber,
} from "../arguments.ts";
import { type Cli, type GlobalOptions, storeUrlOf, withApp } from "../cli.ts";
import { reportFailure } from "../failure.ts";
import { addManyOptions, filterUnlessIds, type ManyArguments, sayMany } from "../many-tasks.ts";
import { noneText, sayTask, taskTable } from "../task-text.ts";
import { addTasksAct } from "./tasks-act.ts";
import { addTasksFailed } from "./tasks-failed.ts";
import { addTasksLog } from "./tasks-log.ts";
import { addTasksTree } from "./tasks-tree.ts";
import { addTasksWatch } from "./tasks-watch.ts";

interface ListArguments extends GlobalOptions {
  readonly prefix?: string;
  readonly queue?: readonly string[];
  readonly name?: readonly string[];
  readonly state?: readonly TaskState[];
  readonly error?: string;
  readonly since?: string;
  readonly until?: string;
  readonly latest?: boolean;
  readonly limit?: string;
  readonly cursor?: string;
  readonly at?: string;
}

interface RemoveArguments extends GlobalOptions, ManyArguments {
  readonly ifRevision?: string;
}

interface GetArguments extends GlobalOptions {
  readonly at?: string;
}

const LIST_EXAMPLES = `
--queue, --name and --state take several values. --since and --until take an age, such as 10m,
or a timestamp with a time zone.

Examples:
  $ etask tasks list --latest
  $ etask tasks list --latest --state failed expired --since 2h
  $ etask tasks list --prefix node-7/ --until 2030-01-31T09:00Z
  $ etask tasks list --state running --at 5m
  $ etask tasks list --limit 1000 --json | jq -r .id
`;

/** Longest search when few tasks match. */
const POLL_MS_MAX = 10_000;
const PARTIAL_TEXT =
  "Only recently created tasks were searched: too many tasks have ids without a creation " +
  "timestamp. Add --prefix, or omit --latest.";

const GET_EXAMPLES = `
Example:
  $ etask tasks get node-7/01J1RXAMZZ8M0S2T0V7Y6C2W5N
`;

const REMOVE_EXAMPLES = `
Running tasks cannot be removed.

Examples:
  $ etask tasks remove node-7/01J1RXAMZZ8M0S2T0V7Y6C2W5N
  $ etask tasks remove --state failed --until 7d --dry-run
`;

/** Adds `etask tasks` with its subcommands. */
export function addTasks(program: Command, cli: Cli): void {
  const tasks = program
    .command("tasks")
    .summary("inspect, signal, cancel, edit, retry and remove tasks")
    .description("Inspects and manages tasks.")
    .addHelpText("after", "\nExample:\n  $ etask tasks list --state failed\n");
  tasks
    .command("list")
    .description("Lists tasks, sorted by id or newest first.")
    .option("--latest", "newest first")
    .option("--prefix <prefix>", "only ids with this prefix")
    .option("--queue <queue...>", "only tasks in these queues")
    .option("--name <task...>", "only tasks with these names")
    .addOption(new Option("--state <state...>", "only tasks in these states").choices(TASK_STATES))
    .option("--error <name>", "only tasks whose last error has this name or code")
    .option(
      "--since <time>",
      "only tasks created or changed since this time, such as 10m or 2030-01-31T09:00Z",
    )
    .option("--until <time>", "only tasks created up to this time")
    .option("--limit <n>", "page size, 1 to 1000 (default: 100)")
    .option("--cursor <cursor>", "cursor printed by the previous page")
    .addOption(pastOption())
    .addHelpText("after", LIST_EXAMPLES)
    .action((_options, command: Command) => list(cli, command.optsWithGlobals<ListArguments>()));
  tasks
    .command("get")
    .description("Shows all details of a task.")
    .argument("<id>", "task id")
    .addOption(pastOption())
    .addHelpText("after", GET_EXAMPLES)
    .action((id: string, _options, command: Command) =>
      get(cli, id, command.optsWithGlobals<GetArguments>()),
    );
  addTasksWhy(tasks, cli);
  addTasksTree(tasks, cli);
  addTasksLog(tasks, cli);
  addTasksWatch(tasks, cli);
  addTasksFailed(tasks, cli);
  addTasksAct(tasks, cli);
  const removing = tasks
    .command("remove")
    .description("Removes tasks with their results, logs and history.")
    .argument("[ids...]", "task ids; omit to select by filters");
  addManyOptions(removing)
    .addOption(ifRevisionOption())
    .addHelpText("after", REMOVE_EXAMPLES)
    .action((ids: readonly string[], _options, command: Command) =>
      remove(cli, ids, command.optsWithGlobals<RemoveArguments>()),
    );
}

async function list(cli: Cli, options: ListArguments): Promise<void> {
  const { output } = cli;
  const { latest, cursor } = options;
  const filters = filtersOf(options);
  const limit = options.limit === undefined ? 100 : wholeNumber("--limit", options.limit);
  const page = await withApp(cli, { ...options, reads: true }, ({ backend }) =>
    untilFull(cli, limit, options, (from) =>
      backend.list({
        ...filters,
        ...(latest !== undefined && { latest }),
        ...atOf(options),
        ...from,
      }),
    ),
  );
  if (output.json) for (const task of page.tasks) output.record(task);
  else if (page.tasks.length > 0) output.table(...taskTable(page.tasks, cli.clock.now()));
  else if (page.cursor === undefined && !page.partial) {
    output.note(noneText("tasks", storeUrlOf(cli, options), { ...filters, cursor }));
  }
  if (page.partial) output.note(PARTIAL_TEXT, { partial: true });
  if (page.cursor === undefined) return;
  const what = page.tasks.length < limit ? "Not all tasks were searched" : "More results";
  output.note(`${what}: add --cursor ${page.cursor}`, {
    cursor: page.cursor,
    revision: page.revision,
  });
}

/**
 * Reads until `limit` tasks are found or {@link POLL_MS_MAX} has passed: if few match, a page may
 * be short or even empty.
 */
async function untilFull(
  cli: Cli,
  limit: number,
  { cursor, at }: Pick<ListArguments, "cursor" | "at">,
  read: (from: Pick<ListOptions, "limit" | "cursor" | "at">) => Promise<TaskPage>,
): Promise<TaskPage> {
  const endsAt = cli.clock.monotonic() + POLL_MS_MAX;
  let page = await read({ limit, ...(cursor !== undefined && { cursor }) });
  const isShort = page.cursor !== undefined && page.tasks.length < limit;
  if (isShort && cli.output.terminal)
    cli.output.note("Few matches so far. Searching the remaining tasks.");
  while (page.cursor !== undefined && page.tasks.length < limit && cli.clock.monotonic() < endsAt) {
    const left = { limit: limit - page.tasks.length, cursor: page.cursor };
    const next = await read(at !== undefined ? { ...left, at: page.revision } : left);
    page = { ...next, tasks: [...page.tasks, ...next.tasks], revision: page.revision };
  }
  return page;
}

function filtersOf({ prefix, queue, name, state, error, since, until }: ListArguments) {
  return {
    ...(prefix !== undefined && { prefix }),
    ...(queue !== undefined && { queue }),
    ...(name !== undefined && { name }),
    ...(state !== undefined && { state }),
    ...(error !== undefined && { error }),
    ...(since !== undefined && { since: durationArgument(since) }),
    ...(until !== undefined && { until: durationArgument(until) }),
  };
}

async function get(cli: Cli, id: string, options: GetArguments): Promise<void> {
  const task = await withApp(cli, { ...options, reads: true }, (app) =>
    app.tasks.get(id, atOf(options)),
  );
  if (!task) throw new TaskNotFoundError(id);
  if (cli.output.json) cli.output.record(task);
  else sayTask(cli.output, task, cli.clock.now());
}

async function remove(cli: Cli, ids: readonly string[], options: RemoveArguments): Promise<void> {
  const { output } = cli;
  const filter = filterUnlessIds(ids, options, options.queue);
  const seen = ifRevisionOf(options);
  await withApp(cli, options, async (app) => {
    if (filter) {
      return sayMany(cli, options, "removed", (many) => app.tasks.removeMany(filter, many));
    }
    for (const id of ids) {
      try {
        if (!(await app.tasks.remove(id, seen))) throw new TaskNotFoundError(id);
        if (output.json) output.record({ id, removed: true });
        else output.line(`${id} removed`);
      } catch (error) {
        cli.exitCode = Math.max(cli.exitCode, reportFailure(error, output, cli.env));
      }
    }
  });
}

const EXAMPLES = `
Also shows which worker is running a task, and what happened to a task that was removed in the
last few minutes. Each reason comes with the command that fixes it.

Example:
  $ etask tasks why node-7/sdb
`;

/** Adds `etask tasks why`. */
function addTasksWhy(tasks: Command, cli: Cli): void {
  tasks
    .command("why")
    .description("Explains why a task is not running, or how it ended.")
    .argument("<id>", "task id")
    .addHelpText("after", EXAMPLES)
    .action((id: string, _options, command: Command) =>
      sayWhy(cli, requireId(id), command.optsWithGlobals<GlobalOptions>()),
    );
}

async function sayWhy(cli: Cli, id: string, global: GlobalOptions): Promise<void> {
  const { output } = cli;
  const why = await withApp(cli, { ...global, reads: true }, ({ tasks }) => tasks.why(id));
  if (why.reasons[0].code === "unknown") throw new TaskNotFoundError(id);
  if (output.json) return output.record(why);
  for (const { text, remedy } of why.reasons) {
    output.line(`${text}.`);
    if (remedy !== undefined) output.line(`  ${remedy}`);
  }
}
