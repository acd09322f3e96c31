import type { Command } from "commander";
import { firstFew } from "../../base/first-few.ts";
import type { ScheduleView } from "../../index.ts";
import { requireScheduleName } from "../../schedule/resolve-schedule.ts";
import { ScheduleNotFoundError } from "../../schedule/schedule-errors.ts";
import { atOf, pageOf, pastOption } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { actOnEach } from "../failure.ts";
import { saySchedule, timeText, whenText } from "../schedule-text.ts";
import { addSchedulesCreate } from "./schedules-create.ts";

interface ListArguments extends GlobalOptions {
  readonly limit?: string;
  readonly cursor?: string;
  readonly at?: string;
}

interface GetArguments extends GlobalOptions {
  readonly at?: string;
}

interface PauseArguments extends GlobalOptions {
  readonly reason?: string;
  readonly by?: string;
}

const EXAMPLES = `
Schedules are kept in the store and run by the Beat leader, so at least one worker or etask beat
must be running.

Examples:
  $ etask schedules create nightly --task disk.scrub --cron '0 3 * * *' --time-zone Europe/Berlin
  $ etask schedules preview nightly
`;

/** Adds `etask schedules` with its subcommands. */
export function addSchedules(program: Command, cli: Cli): void {
  const schedules = program
    .command("schedules")
    .summary("create, show, pause, trigger and remove schedules")
    .description("Manages cron, interval and one-time schedules.")
    .addHelpText("after", EXAMPLES);
  schedules
    .command("list")
    .description("Lists schedules, sorted by name.")
    .option("--limit <n>", "page size, 1 to 1000 (default: 100)")
    .option("--cursor <name>", "continue after this name")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask schedules list\n")
    .action((_options, command: Command) => list(cli, command.optsWithGlobals<ListArguments>()));
  schedules
    .command("get")
    .description("Shows a schedule with its next run and recent runs.")
    .argument("<name>", "schedule name")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask schedules get nightly\n")
    .action((name: string, _options, command: Command) =>
      get(cli, name, command.optsWithGlobals<GetArguments>()),
    );
  addSchedulesCreate(schedules, cli);
  addChanges(schedules, cli);
}

function addChanges(schedules: Command, cli: Cli): void {
  schedules
    .command("pause")
    .description("Pauses a schedule; its existing tasks continue.")
    .argument("<name>", "schedule name")
    .option("--reason <text>", "the reason to record")
    .option("--by <text>", "the name to record as the author")
    .addHelpText("after", "\nExample:\n  $ etask schedules pause nightly --reason 'new disks'\n")
    .action((name: string, _options, command: Command) =>
      pause(cli, name, command.optsWithGlobals<PauseArguments>()),
    );
  schedules
    .command("resume")
    .description("Resumes a paused schedule from its next future run.")
    .argument("<name>", "schedule name")
    .addHelpText("after", "\nExample:\n  $ etask schedules resume nightly\n")
    .action((name: string, _options, command: Command) =>
      resume(cli, name, command.optsWithGlobals<GlobalOptions>()),
    );
  schedules
    .command("trigger")
    .description("Runs a schedule now and prints the task id. Regular runs are not affected.")
    .argument("<name>", "schedule name")
    .addHelpText("after", "\nExample:\n  $ etask schedules trigger nightly\n")
    .action((name: string, _options, command: Command) =>
      trigger(cli, name, command.optsWithGlobals<GlobalOptions>()),
    );
  schedules
    .command("remove")
    .description("Removes schedules; their existing tasks continue.")
    .argument("<names...>", "schedule names")
    .addHelpText("after", "\nExample:\n  $ etask schedules remove nightly\n")
    .action((names: readonly string[], _options, command: Command) =>
      remove(cli, names, command.optsWithGlobals<GlobalOptions>()),
    );
}

async function list(cli: Cli, given: ListArguments): Promise<void> {
  const { output } = cli;
  const page = await withApp(cli, { ...given, reads: true }, (app) =>
    app.schedules.list(pageOf(given)),
  );
  if (output.json) for (const schedule of page.schedules) output.record(schedule);
  else if (page.schedules.length > 0) output.table(TITLES, page.schedules.map(rowOf));
  else if (page.cursor === undefined) output.note("No schedules.");
  const dropped = page.schedules
    .filter(({ declared, nextRun }) => declared?.droppedAt && nextRun)
    .map(({ name }) => name);
  if (dropped.length > 0) output.note(droppedText(dropped), { dropped });
  if (page.cursor === undefined) return;
  const { cursor: next, revision } = page;
  output.note(`More results: add --cursor ${next}`, { cursor: next, revision });
}

function droppedText(names: readonly string[]): string {
  const text = "These schedules were removed from the code but are still running";
  return `${text}: ${firstFew(names)}. To remove one: etask schedules remove ${names[0]}`;
}

const TITLES = ["NAME", "TASK", "WHEN", "NEXT RUN", "LAST RUN", "STATE", "FIRED"];

function rowOf(schedule: ScheduleView): string[] {
  const { name, task, paused, nextRun, runs, fired } = schedule;
  const last = runs.at(-1);
  return [
    name,
    task,
    whenText(schedule),
    paused ? "paused" : (timeText(nextRun) ?? "-"),
    timeText(last?.tick) ?? "-",
    last?.state ?? "-",
    String(fired),
  ];
}

async function get(cli: Cli, name: string, options: GetArguments): Promise<void> {
  const schedule = await withApp(cli, { ...options, reads: true }, (app) =>
    app.schedules.get(name, atOf(options)),
  );
  if (!schedule) throw new ScheduleNotFoundError(name);
  saySchedule(cli.output, schedule);
}

async function pause(cli: Cli, name: string, { reason, by, ...global }: PauseArguments) {
  const options = { ...(reason !== undefined && { reason }), ...(by !== undefined && { by }) };
  const schedule = await withApp(cli, global, (app) => app.schedules.pause(name, options));
  if (cli.output.json) cli.output.record(schedule);
  else cli.output.line(`${name} paused`);
}

async function resume(cli: Cli, name: string, global: GlobalOptions): Promise<void> {
  const schedule = await withApp(cli, global, (app) => app.schedules.resume(name));
  const next = timeText(schedule.nextRun);
  if (cli.output.json) cli.output.record(schedule);
  else cli.output.line(next ? `${name} runs next at ${next}` : `${name} has no more runs`);
}

async function trigger(cli: Cli, name: string, global: GlobalOptions): Promise<void> {
  const { id, revision } = await withApp(cli, global, (app) => app.schedules.trigger(name));
  if (cli.output.json) cli.output.record({ id, revision });
  else cli.output.line(id);
}

async function remove(cli: Cli, names: readonly string[], global: GlobalOptions): Promise<void> {
  const { output } = cli;
  for (const name of names) requireScheduleName(name);
  await withApp(cli, global, (app) =>
    actOnEach(cli, names, async (name) => {
      if (!(await app.schedules.remove(name))) throw new ScheduleNotFoundError(name);
      if (output.json) output.record({ name, removed: true });
      else output.line(`${name} removed`);
    }),
  );
}
