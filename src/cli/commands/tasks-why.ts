import type { Command } from "commander";
import { TaskNotFoundError } from "../../task/failure.ts";
import { requireId } from "../../task/names.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";

const EXAMPLES = `
Also shows which worker is running a task, and what happened to a task that was removed in the
last few minutes. Each reason comes with the command that fixes it.

Example:
  $ etask tasks why node-7/sdb
`;

/** Adds `etask tasks why`. */
export function addTasksWhy(tasks: Command, cli: Cli): void {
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
