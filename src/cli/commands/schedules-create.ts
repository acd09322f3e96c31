import { type Command, Option } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { DstOptions, Overlap, ScheduleOptions, ScheduleSettings } from "../../index.ts";
import { OVERLAPS } from "../../schedule/resolve-schedule.ts";
import { durationArgument, readInput, wholeNumber } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { loadTasksIn } from "../load-tasks.ts";
import { saySchedule, timeText } from "../schedule-text.ts";
import { addTaskOptions, taskOptionsOf } from "../task-options.ts";

interface WhenArguments extends GlobalOptions {
  readonly every?: string;
  readonly cron?: string;
  readonly at?: string;
  readonly timeZone?: string;
  readonly dstMissing?: "shift" | "skip";
  readonly dstRepeated?: "first" | "both";
  readonly start?: string;
  readonly end?: string;
}

interface CreateArguments extends WhenArguments {
  readonly task: string;
  readonly input?: string;
  readonly app?: string;
  readonly jitter?: string;
  readonly overlap?: Overlap;
  readonly catchUp?: string;
  readonly replace?: boolean;
}

interface PreviewArguments extends WhenArguments {
  readonly count?: string;
}

const CREATE_EXAMPLES = `
Requires exactly one of --cron, --every or --at.

Examples:
  $ etask schedules create nightly --task disk.scrub --cron '0 3 * * *' --time-zone Europe/Berlin
  $ etask schedules create pulse --task node.check --every 10s --overlap skip --expires-in 10s
  $ etask schedules create once --task report.build --input @report.json --at 2030-01-31T09:00:00Z
`;

const PREVIEW_EXAMPLES = `
Examples:
  $ etask schedules preview nightly --count 5
  $ etask schedules preview --cron '30 2 * * *' --time-zone Europe/Berlin --start 2030-03-30T00:00Z
`;

/** Adds `create` and `preview` to `etask schedules`. */
export function addSchedulesCreate(schedules: Command, cli: Cli): void {
  const create = schedules
    .command("create")
    .description("Creates a cron, interval or one-time schedule.")
    .argument("<name>", "schedule name, also the prefix of its tasks' ids")
    .requiredOption("--task <name>", "the task to run")
    .option("--input <json>", "task input: JSON, @FILE, or - for stdin (default: none)")
    .option("--app <file>", "app module; without it, no schema or limit of the task applies");
  addWhen(create)
    .option("--jitter <duration>", "delay each run by a random time up to this (default: 0)")
    .addOption(
      new Option(
        "--overlap <policy>",
        "what to do if the previous run has not finished (default: skip)",
      ).choices(OVERLAPS),
    )
    .option(
      "--catch-up <which>",
      "missed runs to catch up: none, last, or all within a duration (default: last)",
    );
  addTaskOptions(create)
    .option("--replace", "replace the definition of an existing schedule")
    .addHelpText("after", CREATE_EXAMPLES)
    .action((name: string, _options, command: Command) =>
      createSchedule(cli, name, command.optsWithGlobals<CreateArguments>()),
    );
  addWhen(
    schedules
      .command("preview")
      .description("Shows the next runs of a schedule, or of --cron, --every or --at.")
      .argument("[name]", "schedule name"),
  )
    .option("--count <n>", "number of runs, 1 to 1000 (default: 10)")
    .addHelpText("after", PREVIEW_EXAMPLES)
    .action((name: string | undefined, _options, command: Command) =>
      preview(cli, name, command.optsWithGlobals<PreviewArguments>()),
    );
}

function addWhen(command: Command): Command {
  return command
    .option(
      "--cron <expression>",
      "cron expression: 5 fields, 6 with seconds first, or an alias like @daily",
    )
    .option("--every <duration>", "run at this interval, at least 1s")
    .option("--at <time>", "run once at this time, such as 2030-01-31T09:00:00Z")
    .option("--time-zone <zone>", "time zone of --cron, such as Europe/Berlin (default: UTC)")
    .addOption(
      new Option(
        "--dst-missing <policy>",
        "how to handle times skipped by daylight saving (default: shift)",
      ).choices(["shift", "skip"]),
    )
    .addOption(
      new Option(
        "--dst-repeated <policy>",
        "how to handle times repeated by daylight saving (default: first)",
      ).choices(["first", "both"]),
    )
    .option("--start <time>", "no runs before this time")
    .option("--end <time>", "no runs after this time");
}

async function createSchedule(cli: Cli, name: string, options: CreateArguments): Promise<void> {
  const { replace = false, task } = options;
  const input = await readInput(options.input, cli.stdin);
  const tasks = await loadTasksIn(options);
  const schedule: ScheduleOptions = {
    task,
    ...(input !== undefined && { input }),
    ...whenOf(options),
    ...settingsOf(options),
  };
  const made = await withApp(cli, { ...options, tasks }, async (app) => {
    if (options.app !== undefined) app.registry.get(task);
    return replace ? app.schedules.upsert(name, schedule) : app.schedules.create(name, schedule);
  });
  saySchedule(cli.output, made);
}

function whenOf(options: WhenArguments): ScheduleSettings {
  const { every, cron, at, timeZone, dstMissing, dstRepeated, start, end } = options;
  const dst: DstOptions = {
    ...(dstMissing !== undefined && { missing: dstMissing }),
    ...(dstRepeated !== undefined && { repeated: dstRepeated }),
  };
  return {
    ...(every !== undefined && { every: durationArgument(every) }),
    ...(cron !== undefined && { cron }),
    ...(at !== undefined && { at }),
    ...(timeZone !== undefined && { timeZone }),
    ...(Object.keys(dst).length > 0 && { dst }),
    ...(start !== undefined && { start }),
    ...(end !== undefined && { end }),
  };
}

function settingsOf(options: CreateArguments): ScheduleSettings {
  const { jitter, overlap, catchUp } = options;
  return {
    ...taskOptionsOf(options),
    ...(jitter !== undefined && { jitter: durationArgument(jitter) }),
    ...(overlap !== undefined && { overlap }),
    ...(catchUp !== undefined && { catchUp: durationArgument(catchUp) }),
  };
}

async function preview(
  cli: Cli,
  name: string | undefined,
  { count = "10", ...options }: PreviewArguments,
): Promise<void> {
  const when = whenOf(options);
  if ((name === undefined) === (Object.keys(when).length === 0)) {
    throw new InvalidOptionsError("Pass either a schedule name or one of --cron, --every or --at.");
  }
  const { runs, zone } = await withApp(cli, options, async ({ schedules }) => ({
    runs: await schedules.preview(name ?? when, wholeNumber("--count", count)),
    zone: name === undefined ? when.timeZone : (await schedules.get(name))?.timeZone,
  }));
  if (cli.output.json) for (const run of runs) cli.output.record({ run });
  else for (const run of runs) cli.output.line(lineOf(run, zone));
  if (runs.length === 0) cli.output.note("No more runs.");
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
