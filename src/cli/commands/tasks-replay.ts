/**
 * `etask tasks replay` checks, before a deploy, whether new code can continue the workflows that
 * are unfinished in the store. It loads the app module in a dry mode that writes nothing, replays
 * each workflow's recorded steps with `app.tasks.replay`, and prints the problems in groups.
 */
import type { Command } from "commander";
import { DRY } from "../../app/app-options.ts";
import { field, textField } from "../../app/operations/field.ts";
import { TASK_FILTER } from "../../app/operations/fields.ts";
import type { OperationInput } from "../../app/operations/operation.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { counted } from "../../base/text/counted.ts";
import type { ReplayCheckOptions, ReplayGroup, ReplayProgress, ReplayReport } from "../../index.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import { StoreUrlError } from "../../store/store-url.ts";
import { isEmpty } from "../../task/records/meta.ts";
import { type ApplyFlags, storeUrlOrDefault } from "../app-module.ts";
import { type Cli, type GlobalOptions, isMissing, noteTsconfigConflict, openApp } from "../cli.ts";
import { EXIT } from "../failure.ts";
import { addFlags } from "../flags.ts";
import type { Output } from "../output.ts";

const NOTES = `
Run it with the new code before you deploy. It starts no step and writes nothing to the store, so a
read-only role suffices. Code outside of steps does run, and so does your middleware. Exits with 1
if a workflow would diverge, throw or hang, cannot be decoded, or lacks its task type. Exits with 2
if no store is configured and the default one does not exist.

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

/** When progress is printed as a lasting line, for logs: after 100 workflows, then every 5 s. */
const PROGRESS_NOTE = { workflows: 100, everyMs: 5_000 };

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
  let missingUrl: string | undefined;
  // Adjusts the app's options: dry mode, and an empty memory store in place of a store that does
  // not exist. This must happen while the module loads, because an app that the module awaits opens
  // its store at once.
  const dry: ApplyFlags = (own) => {
    if (typeof own.store !== "string" || !isMissing(own.store)) return { ...own, [DRY]: true };
    missingUrl = own.store;
    return { ...own, [DRY]: true, store: createMemoryStorage().open() };
  };
  using _noting = noteTsconfigConflict(cli);
  await using app = await openApp(cli, given, dry, (text) => output.note(text));
  if (await isEmpty(app.checkedStore)) reportUnusedStore(cli, given, missingUrl);
  const report = await app.tasks
    .replay(filter, { ...options, onProgress: progressPrinter(cli) })
    .finally(() => output.status(""));
  if (report.affected > 0) cli.exitCode = EXIT.failed;
  if (output.json) output.record(report);
  else printReport(output, report);
}

/**
 * Warns that the store is missing or empty. That is normal before the first deploy, provided that
 * the user has named the store.
 *
 * @throws StoreUrlError (`STORE_URL`) if no store was named and the default one is missing.
 */
function reportUnusedStore(cli: Cli, given: GlobalOptions, missingUrl: string | undefined): void {
  const isUnnamed = given.store === undefined && !cli.env.ETASK_STORE;
  if (isUnnamed && missingUrl === storeUrlOrDefault(given, cli.env)) {
    throw new StoreUrlError(
      `No store is configured, and the default store ${missingUrl} does not exist, so no ` +
        "workflow was checked. Set ETASK_STORE to the store of your workers, or add: --store URL",
    );
  }
  const problem = missingUrl
    ? `${missingUrl} does not exist yet`
    : "or its namespace has never been used";
  cli.output.note(
    `Warning: the store ${problem}, so there is nothing to check. If you expected workflows, ` +
      "check --store or ETASK_STORE.",
  );
}

function progressPrinter({ output, clock }: Cli): (progress: ReplayProgress) => void {
  let notedAt = clock.monotonic();
  return (progress) => {
    const text = `${summaryOf(progress)} so far.`;
    const isDue = clock.monotonic() - notedAt >= PROGRESS_NOTE.everyMs;
    if (!isDue && progress.checked !== PROGRESS_NOTE.workflows) return output.status(text);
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
  const { unchecked = [] } = report;
  for (const { name, count } of unchecked) {
    output.line(`${name}: ${counted(count, "workflow")} could not be fully checked`);
  }
  if (unchecked.length > 0) {
    output.line(
      "  A return after I/O outside of a step may skip steps unnoticed. Move that I/O into ctx.step.",
    );
  }
  output.line(`${summaryOf(report)}.`);
}

function summaryOf({ checked, affected }: ReplayProgress): string {
  return `Checked ${counted(checked, "workflow")}: ${affected || "none"} affected`;
}
