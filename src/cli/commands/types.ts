/** Defines `etask types`: the examples and the output of the subcommands of `addOperations`. */
import type { Command } from "commander";
import type { TypePause, TypeView } from "../../index.ts";
import type { Cli } from "../cli.ts";
import { addOperations, type CommandRun, printChanged } from "../operation-commands.ts";
import { pausedText } from "./queues.ts";

const EXAMPLES = `
Examples:
  $ etask types list
  $ etask types pause mail.send --reason 'wrong template'
`;

/** Adds `etask types` with its subcommands. */
export function addTypes(program: Command, cli: Cli): void {
  const types = program
    .command("types")
    .summary("list, pause and resume task types")
    .description("Manages task types.")
    .addHelpText("after", EXAMPLES);
  addOperations(types, cli, {
    list: { examples: [""], render: printTypes },
    pause: { examples: ["mail.send --reason 'wrong template'"], render: printPause },
    resume: { examples: ["mail.send"], render: printChanged("is active") },
  });
}

function printTypes({ output }: Cli, { items }: { items: readonly TypeView[] }): void {
  const rows = items.map(({ name, workers, paused }) => [
    name,
    String(workers),
    paused ? pausedText(paused) : "active",
  ]);
  output.table(["TYPE", "WORKERS", "STATE"], rows, "No worker is running, and no type is paused.");
}

function printPause(cli: Cli, pause: TypePause, input: never, run: CommandRun): void {
  printChanged("is paused")(cli, pause as never, input, run);
  if (!pause.hasDeadlines) return;
  cli.output.note(
    `Tasks of ${pause.name} have deadlines (expiresIn or totalTimeout), which keep counting. ` +
      "Those that pass theirs during the pause end without running.",
  );
}
