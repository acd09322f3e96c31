import type { Command } from "commander";
import { shortened } from "../../base/text/printable.ts";
import { ageText } from "../../base/time/duration.ts";
import type { DeadLetter, Page, TaskItems, TaskView, TaskWhy } from "../../index.ts";
import { type Cli, storeUrlOf } from "../cli.ts";
import { addOperations, type CommandRun, perform, print } from "../operation-commands.ts";
import { noneText, printTask, taskTable } from "../task-text.ts";
import { CHANGE_COMMANDS } from "./tasks-act.ts";
import { SHOW_LOG } from "./tasks-log.ts";
import { SHOW_TREE } from "./tasks-tree.ts";
import { addTasksWatch } from "./tasks-watch.ts";

const LIST_NOTES = "--since and --until take an age, such as 10m, or a timestamp with a time zone.";

const WHY_NOTES = `
Also shows which worker is running a task, and what happened to a task that was removed in the
last few minutes. Each reason comes with the command that fixes it.
`;

/** Longest search when few tasks match. */
const POLL_MS_MAX = 10_000;
const ERROR_SHOWN_MAX = 80;
const PARTIAL_TEXT =
  "Only recently created tasks were searched: too many tasks have ids without a creation " +
  "timestamp. Add --prefix, or omit --latest.";

/** Adds `etask tasks` with its subcommands. */
export function addTasks(program: Command, cli: Cli): void {
  const tasks = program
    .command("tasks")
    .summary("inspect, signal, cancel, edit, retry and remove tasks")
    .description("Inspects and manages tasks.")
    .addHelpText("after", "\nExample:\n  $ etask tasks list --state failed\n");
  addOperations(tasks, cli, {
    // These are `etask enqueue`.
    ...{ enqueue: false, enqueueMany: false },
    list: {
      notes: LIST_NOTES,
      examples: [
        "--latest",
        "--latest --state failed expired --since 2h",
        "--prefix node-7/ --until 2030-01-31T09:00Z",
        "--state running --at 5m",
        "--limit 1000 --json | jq -r .id",
      ],
      act: list,
    },
    get: { examples: ["node-7/01J1RXAMZZ8M0S2T0V7Y6C2W5N"], render: printOne },
    wait: { examples: ["ticket-81 --timeout 5m"], render: printOne },
    changes: addTasksWatch,
    why: { notes: WHY_NOTES, examples: ["ticket-81"], render: printWhy },
    tree: SHOW_TREE,
    log: SHOW_LOG,
    failed: {
      examples: ["--queue mail --reason timeout", "--error TimeoutError --json | jq -r .id"],
      render: printFailed,
    },
    signal: {
      notes: "A signal that arrives early is kept until the task waits for it.",
      examples: [`order-7 approved --value '{"by":"anna"}'`],
      flags: { signalId: "--id" },
      render: ({ output }, { id, signal }: { id: string; signal: string }) =>
        output.line(`Sent signal ${signal} to ${id}`),
    },
    ask: {
      notes: "Prints the answer as JSON. After a timeout, repeat the command with the same --id.",
      examples: [`order-7 add-item --value '{"sku":"A1"}' --timeout 10s`],
      flags: { signalId: "--id" },
      render: ({ output }, { answer = null }: { answer?: unknown }) =>
        output.line(JSON.stringify(answer)),
    },
    ...CHANGE_COMMANDS,
  });
}

/** Reads until the page is full or {@link POLL_MS_MAX} has passed: few tasks may match. */
async function list(run: CommandRun): Promise<void> {
  const { output, clock } = run.cli;
  const { limit = 100, at } = run.input as { limit?: number; at?: unknown };
  const endsAt = clock.monotonic() + POLL_MS_MAX;
  let page = await perform<TaskItems>(run, "tasks.list", run.input);
  const isShort = () => page.cursor !== undefined && page.items.length < limit;
  if (isShort() && output.terminal)
    output.note("Few matches so far. Searching the remaining tasks.");
  while (isShort() && clock.monotonic() < endsAt) {
    const { items, cursor, revision } = page;
    const rest = { limit: limit - items.length, cursor, at: at === undefined ? at : revision };
    const next = await perform<TaskItems>(run, "tasks.list", { ...run.input, ...rest });
    page = { ...next, items: [...items, ...next.items], revision };
  }
  const { items, cursor, revision, partial } = page;
  print(run, { items }, () => {
    if (items.length > 0) output.table(...taskTable(items, clock.now()));
    else if (cursor === undefined && !partial) printNone(run, "tasks");
  });
  if (partial) output.note(PARTIAL_TEXT, { partial });
  if (cursor === undefined) return;
  const what = isShort() ? "Not all tasks were searched" : "More results";
  output.note(`${what}: add --cursor ${cursor}`, { cursor, revision });
}

function printNone({ cli, given, input }: CommandRun, what: string): void {
  const { latest: _order, limit: _size, at: _moment, ...filters } = input;
  cli.output.note(noneText(what, storeUrlOf(cli, given), filters as never));
}

function printOne({ output, clock }: Cli, task: TaskView): void {
  printTask(output, task, clock.now());
}

function printWhy({ output }: Cli, { reasons }: TaskWhy): void {
  for (const { text, remedy } of reasons) {
    output.line(`${text}.`);
    if (remedy !== undefined) output.line(`  ${remedy}`);
  }
}

function printFailed(
  { output, clock }: Cli,
  page: Page<DeadLetter>,
  _input: never,
  run: CommandRun,
) {
  const rows = page.items.map(({ id, name, queue, reason, attempt, error, failedAt }) => [
    ...[id, name, queue, reason, String(attempt)],
    ageText(clock.now() - failedAt.getTime()),
    shortened(`${error.name}: ${error.message}`, ERROR_SHOWN_MAX),
  ]);
  const titles = ["ID", "NAME", "QUEUE", "REASON", "ATTEMPT", "AGE", "ERROR"];
  if (rows.length > 0) output.table(titles, rows);
  else if (page.cursor === undefined) printNone(run, "failed tasks");
}
