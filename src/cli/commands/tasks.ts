/**
 * Defines `etask tasks`. `addOperations` generates a subcommand, with its arguments and flags, for
 * each operation named `tasks.…` in the table that the HTTP API also uses. The entries here add
 * help and output: `render` prints the result, `act` replaces the whole action, `flags` renames
 * flags, a function adds the command itself, and `false` omits the command.
 */
import type { Command } from "commander";
import { WaitTimeoutError } from "../../base/errors.ts";
import type { ActionLog, TaskView, TaskWhy } from "../../index.ts";
import { readActions } from "../../task/changes/actions.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Cli } from "../cli.ts";
import { addOperations, type CommandRun, perform, print } from "../operation-commands.ts";
import { reportEnd } from "../task-end.ts";
import { printActions, printTask } from "../task-text.ts";
import { CHANGE_COMMANDS } from "./tasks-act.ts";
import { ERASE_COMMAND } from "./tasks-erase.ts";
import { LIST_COMMANDS } from "./tasks-list.ts";
import { SHOW_LOG } from "./tasks-log.ts";
import { addTasksReplay } from "./tasks-replay.ts";
import { SHOW_STATS } from "./tasks-stats.ts";
import { addTasksStream } from "./tasks-stream.ts";
import { SHOW_TREE } from "./tasks-tree.ts";
import { addTasksWatch } from "./tasks-watch.ts";

const WHY_NOTES = `
Also shows which worker is running a task, and what happened to a task that was removed in the
last few minutes. Each reason comes with the command that fixes it.
`;

/** Adds `etask tasks` with its subcommands. */
export function addTasks(program: Command, cli: Cli): void {
  const tasks = program
    .command("tasks")
    .summary("inspect, signal, cancel, edit, retry and remove tasks")
    .description("Inspects and manages tasks.")
    .addHelpText("after", "\nExample:\n  $ etask tasks list --state failed\n");
  addOperations(tasks, cli, {
    // These are `etask enqueue`.
    enqueue: false,
    enqueueMany: false,
    ...LIST_COMMANDS,
    get: { examples: ["node-7/01J1RXAMZZ8M0S2T0V7Y6C2W5N"], act: showTask },
    wait: {
      notes: "The exit code is 0 only if the task has succeeded.",
      examples: ["ticket-81 --timeout 5m"],
      act: waitForTask,
    },
    changes: addTasksWatch,
    why: { notes: WHY_NOTES, examples: ["ticket-81", "42 --queue mail"], render: printWhy },
    tree: SHOW_TREE,
    actions: {
      examples: ["order-7"],
      render: ({ output }, log: ActionLog) =>
        log.actions.length > 0 ? printActions(output, log) : output.note("No recorded actions."),
    },
    log: SHOW_LOG,
    stats: SHOW_STATS,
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
    erase: ERASE_COMMAND,
  });
  addTasksStream(tasks, cli);
  addTasksReplay(tasks, cli);
}

/** Prints a task, followed by who has done what to it, except with `--json` or `--at`. */
async function showTask(run: CommandRun): Promise<void> {
  const { cli, app, input } = run;
  const task = await perform<TaskView>(run, "tasks.get", input);
  print(run, task, printOne);
  if (cli.output.json || input.at !== undefined) return;
  const stored = await readTask(app.services.store, task.id);
  if (stored) printActions(cli.output, await readActions(app.services.store, stored));
}

async function waitForTask(run: CommandRun): Promise<void> {
  const task = await perform<TaskView>(run, "tasks.wait", run.input);
  print(run, task, printOne);
  if (!isFinal(task.state)) {
    throw new WaitTimeoutError(`Task ${task.id} is still ${task.state} after the timeout.`);
  }
  reportEnd(run.cli, task.id, task.state);
}

function printOne({ output, clock }: Cli, task: TaskView): void {
  printTask(output, task, clock.now());
}

function printWhy({ output }: Cli, { label, reasons }: TaskWhy): void {
  if (label !== undefined) output.line(`Label: ${label}`);
  for (const { text, remedy, command } of reasons) {
    output.line(`${text}.`);
    for (const line of new Set([command, remedy])) if (line) output.line(`  ${line}`);
  }
}
