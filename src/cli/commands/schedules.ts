/**
 * Defines `etask schedules`. `addOperations` generates the subcommands and their flags from the
 * app's table of operations, and a `Presentation` adjusts each one. In it, `false` under `flags`
 * turns off a generated flag or argument, `moreFlags` adds others and returns their reader,
 * `render` prints the result, and `act` replaces the whole action.
 */
import type { Command } from "commander";
import { taskFields } from "../../app/operations/fields.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { durationText } from "../../base/time/duration.ts";
import type { Page, ScheduleView } from "../../index.ts";
import { EDITED_TASK_OPTIONS } from "../../schedule/edit-schedule.ts";
import { requireScheduleName } from "../../schedule/resolve-schedule.ts";
import type { Cli } from "../cli.ts";
import { actOnEach } from "../failure.ts";
import { addFlags, type FlagFields } from "../flags.ts";
import {
  addOperations,
  type CommandRun,
  type Presentation,
  perform,
  print,
} from "../operation-commands.ts";
import { printSchedule, timeText, whenText } from "../schedule-text.ts";
import { addEditedOptions, addTaskOptions } from "../task-options.ts";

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
    .summary("create, show, edit, pause, trigger and remove schedules")
    .description("Manages cron, interval and one-time schedules.")
    .addHelpText("after", EXAMPLES);
  addOperations(schedules, cli, {
    list: { examples: [""], act: list },
    get: { examples: ["nightly"], render: printSchedule },
    create: CREATE,
    edit: EDIT,
    preview: PREVIEW,
    pause: {
      examples: ["nightly --reason 'new disks'"],
      render: ({ output }, { name }: ScheduleView) => output.line(`${name} paused`),
    },
    resume: {
      examples: ["nightly"],
      render: ({ output }, schedule: ScheduleView) => output.line(resumedText(schedule)),
    },
    trigger: {
      examples: ["nightly"],
      render: ({ output }, { id, created }: { id: string; created: boolean }) => {
        output.line(id);
        if (!created) output.note(`task ${id} already exists; no new task was created`, { id });
      },
    },
    remove: REMOVE,
  });
}

const CREATE: Presentation = {
  notes: "Requires exactly one of --cron, --every or --at.",
  examples: [
    "nightly --task disk.scrub --cron '0 3 * * *' --time-zone Europe/Berlin",
    "pulse --task node.check --every 10s --overlap skip --expires-in 10s",
    "once --task report.build --input @report.json --at 2030-01-31T09:00:00Z",
  ],
  flags: Object.fromEntries(
    ["task", ...Object.keys(taskFields("schedule"))].map((name) => [name, false]),
  ),
  moreFlags: (command) => {
    const read = addTaskOptions(command);
    command.requiredOption("--task <name>", "the task to run");
    return async (given, cli) => ({ task: given.task, ...(await read(given, cli)) });
  },
  act: async (run) => {
    // With an app module, this throws if the app has no task of that name.
    if (run.given.app !== undefined) run.app.registry.get(run.input.task as string);
    print(run, await perform(run, "schedules.create", run.input), printSchedule);
  },
};

const BOUNDS: FlagFields = {
  start: { type: "time", help: "no runs before this time; none removes it", none: true },
  end: { type: "time", help: "no runs after this time; none removes it", none: true },
};

const EDIT: Presentation = {
  examples: ["nightly --cron '0 4 * * *'", "nightly --end none"],
  flags: Object.fromEntries(
    [...Object.keys(BOUNDS), ...EDITED_TASK_OPTIONS].map((name) => [name, false]),
  ),
  moreFlags: (command) => {
    const readBounds = addFlags(command, BOUNDS);
    const readOthers = addEditedOptions(command, EDITED_TASK_OPTIONS);
    return async (given, cli) => ({
      ...(await readBounds(given, cli)),
      ...(await readOthers(given, cli)),
    });
  },
  render: printSchedule,
};

const PREVIEW: Presentation = {
  examples: [
    "nightly --count 5",
    "--cron '30 2 * * *' --time-zone Europe/Berlin --start 2030-03-30T00:00Z",
  ],
  flags: { name: false },
  moreFlags: (command) => {
    command.argument("[name]", "schedule name");
    return async () => ({ name: command.args[0] });
  },
  act: async (run) => {
    const { output } = run.cli;
    type Preview = { runs: readonly Date[]; timeZone?: string };
    const { runs, timeZone } = await perform<Preview>(run, "schedules.preview", run.input);
    for (const each of runs) print(run, { run: each }, () => output.line(lineOf(each, timeZone)));
    if (runs.length === 0) output.note("No more runs.");
    const { name } = run.input;
    const stored = typeof name === "string" ? await run.app.schedules.get(name) : undefined;
    if (stored && runs.length > 0) for (const note of previewNotes(stored)) output.note(note);
  },
};

const REMOVE: Presentation = {
  examples: ["nightly"],
  flags: { name: false },
  moreFlags: (command) => {
    command.argument("<names...>", "schedule names");
    return async () => ({ names: command.args.map((name) => requireScheduleName(name)) });
  },
  act: (run) =>
    actOnEach(run.cli, run.input.names as string[], async (name) => {
      const removed = await perform(run, "schedules.remove", { name });
      print(run, removed, ({ output }) => output.line(`${name} removed`));
    }),
};

async function list(run: CommandRun): Promise<void> {
  const page = await perform<Page<ScheduleView>>(run, "schedules.list", run.input);
  const none = page.cursor === undefined ? "No schedules." : undefined;
  print(run, page, ({ output }) => output.table(TITLES, page.items.map(rowOf), none));
  const dropped = page.items
    .filter(({ declared, nextRun }) => declared?.droppedAt && nextRun)
    .map(({ name }) => name);
  if (dropped.length > 0) run.cli.output.note(droppedText(dropped), { dropped });
  const stopped = page.items.filter(({ declared }) => declared?.stopped).map(({ name }) => name);
  if (stopped.length > 0) run.cli.output.note(stoppedText(stopped), { stopped });
}

/** What the times of a preview leave out. */
function previewNotes({ name, paused, declared, jitter }: ScheduleView): string[] {
  if (declared?.stopped) return [`${name} has stopped, because no running worker declares it.`];
  if (paused) return [`${name} is paused, so it runs at these times only once it is resumed.`];
  return jitter > 0 ? [`Jitter delays each run by up to ${durationText(jitter)}.`] : [];
}

function droppedText(names: readonly string[]): string {
  return namesText("These schedules were removed from the code but are still running", names);
}

function stoppedText(names: readonly string[]): string {
  return namesText(`These schedules have stopped, because no running worker declares them`, names);
}

function namesText(text: string, names: readonly string[]): string {
  return `${text}: ${firstFew(names)}. To see one: etask schedules get ${names[0]}`;
}

function resumedText({ name, nextRun, declared }: ScheduleView): string {
  if (declared?.stopped) return `${name} stays stopped, because no running worker declares it`;
  return nextRun ? `${name} runs next at ${timeText(nextRun)}` : `${name} has no more runs`;
}

const TITLES = ["NAME", "TASK", "WHEN", "NEXT RUN", "LAST RUN", "STATE", "FIRED"];

function rowOf(schedule: ScheduleView): string[] {
  const { name, task, paused, declared, nextRun, runs, fired, jitter } = schedule;
  const last = runs.at(-1);
  const next = declared?.stopped ? "stopped" : timeText(nextRun);
  return [
    name,
    task,
    `${whenText(schedule)}${jitter > 0 ? `, jitter ${durationText(jitter)}` : ""}`,
    paused ? "paused" : (next ?? "ended"),
    timeText(last?.tick) ?? "-",
    last?.state ?? "-",
    String(fired),
  ];
}

/** The time of a run in UTC, and in the schedule's time zone if that is another. */
function lineOf(run: Date, timeZone: string | undefined): string {
  const utc = timeText(run) ?? "";
  if (timeZone === undefined || timeZone === "UTC") return utc;
  const local = new Intl.DateTimeFormat("en-GB", {
    timeZone,
    weekday: "short",
    day: "2-digit",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
    second: "2-digit",
    timeZoneName: "short",
  });
  return `${utc}  ${local.format(run)}`;
}
