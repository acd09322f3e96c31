import type { Command } from "commander";
import { DRY } from "../../app/app-options.ts";
import { field, TASK_FILTER, textField } from "../../app/operations/fields.ts";
import type { OperationInput } from "../../app/operations/operation.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { counted } from "../../base/text/counted.ts";
import type { ReplayCheckOptions, ReplayGroup, ReplayProgress, ReplayReport } from "../../index.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import type { AppFlags } from "../app-module.ts";
import {
  type Cli,
  type GlobalOptions,
  noteTsconfigConflict,
  openApp,
  staysMissing,
} from "../cli.ts";
import { EXIT } from "../failure.ts";
import { addFlags } from "../flags.ts";
import type { Output } from "../output.ts";

const NOTES = `
Run it with the new code before you deploy. It starts no step and writes nothing to the store, so a
read-only role suffices. Code outside of steps does run, and so does your middleware. Exits with 1
if a workflow would diverge, throw or hang, cannot be decoded, or lacks its task type.

Examples:
  $ etask tasks replay --app tasks.ts
  $ etask tasks replay --app tasks.ts --name order --json
`;

const FILTER = {
  ...TASK_FILTER,
  state: textField("state", "only workflows in this state", {
    list: true,
    choices: ["scheduled", "pending", "running"],
  }),
};
const OPTIONS = {
  timeout: field("duration", "how long a handler may take between two steps (default: 10s)"),
};

/** A log gets a line of progress after the first workflows, and then at intervals. */
const NOTE = { workflows: 100, everyMs: 5_000 };

const PROBLEMS: Readonly<Record<ReplayGroup["problem"], string>> = {
  diverges: "diverge",
  throws: "throw",
  hangs: "hang",
  "unknown-task": "lack the task type",
  unreadable: "be unreadable",
};

/** Adds `etask tasks replay`. */
export function addTasksReplay(tasks: Command, cli: Cli): void {
  const command = tasks
    .command("replay")
    .description("Replays unfinished workflows with the code of --app, and changes nothing.")
    .addHelpText("after", NOTES);
  const readFilter = addFlags(command, FILTER);
  const readOptions = addFlags(command, OPTIONS);
  command.action(async () => {
    const given = command.optsWithGlobals();
    await replay(cli, given, await readFilter(given, cli), await readOptions(given, cli));
  });
}

async function replay(
  cli: Cli,
  given: GlobalOptions,
  filter: OperationInput,
  options: ReplayCheckOptions,
) {
  const { output } = cli;
  if (given.app === undefined) {
    throw new InvalidOptionsError("A replay needs the code to check. Add: --app FILE");
  }
  // The store is replaced while the module loads, because an app that it awaits opens at once.
  const dry: AppFlags = (own) => {
    const isMissing =
      typeof own.store === "string" && staysMissing(cli, { addsNothing: true }, own.store);
    if (!isMissing) return { ...own, [DRY]: true };
    return { ...own, [DRY]: true, store: createMemoryStorage().open() };
  };
  using _noting = noteTsconfigConflict(cli);
  await using app = await openApp(cli, given, dry, (text) => output.note(text));
  const report = await app.tasks
    .replay(filter, { ...options, onProgress: progressPrinter(cli) })
    .finally(() => output.status(""));
  if (report.affected > 0) cli.exitCode = EXIT.failed;
  if (output.json) output.record(report);
  else printReport(output, report);
}

function progressPrinter({ output, clock }: Cli): (progress: ReplayProgress) => void {
  let notedAt = clock.monotonic();
  return (progress) => {
    const text = `${summaryOf(progress)} so far.`;
    const isDue = clock.monotonic() - notedAt >= NOTE.everyMs;
    if (!isDue && progress.checked !== NOTE.workflows) return output.status(text);
    notedAt = clock.monotonic();
    output.status("");
    output.note(text, { ...progress });
  };
}

function printReport(output: Output, report: ReplayReport): void {
  let unlisted = report.affected;
  for (const { name, problem, effect, message, count, ids } of report.groups) {
    const more = count > ids.length ? ` and ${count - ids.length} more` : "";
    output.line(`${name}: ${counted(count, "workflow")} would ${PROBLEMS[problem]} and ${effect}`);
    output.line(`  ${message}`);
    output.line(`  ${ids.join(", ")}${more}`);
    unlisted -= count;
  }
  if (unlisted > 0) {
    output.line(`Not listed: ${counted(unlisted, "workflow")}. Narrow the replay with --name.`);
  }
  output.line(`${summaryOf(report)}.`);
}

function summaryOf({ checked, affected }: ReplayProgress): string {
  return `Checked ${counted(checked, "workflow")}: ${affected || "none"} affected`;
}
