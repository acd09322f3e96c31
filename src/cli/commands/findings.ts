/**
 * Defines `etask findings`, which lists and dismisses the failures that stay on record until a
 * person has dealt with them. `addOperations` generates the subcommands from the app's table of
 * operations; this file adds their examples and output.
 */
import type { Command } from "commander";
import { ageText } from "../../base/time/duration.ts";
import type { LastingFinding, Page } from "../../index.ts";
import type { Cli } from "../cli.ts";
import { addOperations } from "../operation-commands.ts";

const EXAMPLES = `
Examples:
  $ etask findings list
  $ etask findings dismiss order-17
`;

/** Adds `etask findings` with its subcommands. */
export function addFindings(program: Command, cli: Cli): void {
  const findings = program
    .command("findings")
    .summary("list and dismiss failures that need a person")
    .description("Shows failures that need a person. For all other findings: etask doctor")
    .addHelpText("after", EXAMPLES);
  addOperations(findings, cli, {
    list: { examples: [""], render: printFindings },
    dismiss: {
      examples: ["order-17"],
      render: ({ output }, { id, changed }: { id: string; changed: boolean }) =>
        output.line(changed ? `${id} dismissed` : `${id} has no finding; nothing changed`),
    },
  });
}

function printFindings({ output, clock }: Cli, { items }: Page<LastingFinding>): void {
  const rows = items.map(({ id, name, code, failedAt, removed, tags }) => {
    const since = ageText(clock.now() - failedAt.getTime());
    const state = code === "hook-missing" ? "unfinished" : "failed";
    return [id, name, code, since, removed ? "removed" : state, tags.join(",") || "-"];
  });
  const none = "No failure needs a person.";
  output.table(["ID", "NAME", "FINDING", "SINCE", "TASK", "TAGS"], rows, none);
}
