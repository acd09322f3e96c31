/**
 * `etask tasks erase TAG` removes all tasks and schedules with a tag, such as those of one tenant.
 * The operation `tasks.erase` does the work. This file prints its report: what was removed, what is
 * left and why, and any SQL that the user must run for transactional steps.
 */
import { counted } from "../../base/text/counted.ts";
import type { EraseReport } from "../../index.ts";
import { EXIT } from "../failure.ts";
import { type CommandRun, type Presentation, perform, print } from "../operation-commands.ts";

const NOTES = `
Removes the tag's schedules, cancels its tasks, waits for their undos, and removes them. This cannot
be taken back, so try --dry-run first. The exit code is 1 if something is left. You can repeat it.
`;

/** `etask tasks erase` */
export const ERASE_COMMAND: Presentation = {
  notes: NOTES,
  examples: ["tenant:acme --dry-run", "tenant:acme --confirm tenant:acme"],
  act: erase,
};

async function erase(run: CommandRun): Promise<void> {
  const { cli, input } = run;
  const { output } = cli;
  const report = await perform<EraseReport>(run, "tasks.erase", input);
  const { removed, removedSchedules, left, leftCount, historyUntil } = report;
  if (!report.complete && !input.dryRun) cli.exitCode = EXIT.failed;
  print(run, report, () => {
    const what = `${counted(removed, "task")} and ${counted(removedSchedules, "schedule")}`;
    output.line(`${what} ${input.dryRun ? "would be removed" : "removed"}, ${leftCount} left`);
    const rows = left.map(({ kind, id, text }) => [kind, id, text]);
    if (rows.length > 0) output.table(["KIND", "ID", "WHY"], rows, "");
    const advice = input.dryRun
      ? "the erasure will print SQL to run."
      : "run this in their databases:";
    if (report.sql) output.line(`If they had transactional steps, ${advice}`);
    for (const statement of report.sql ?? []) output.line(statement);
    const until = historyUntil?.toISOString() ?? "you compact it";
    if (!input.dryRun) output.line(`The store's history holds copies until ${until}.`);
  });
}
