/** Shared by the commands that change tasks by ids or by a filter. */
import { type Command, Option } from "commander";
import { InvalidOptionsError } from "../base/errors.ts";
import type { ManyOptions, ManyReport, TaskFilter, TaskState } from "../index.ts";
import { requireId } from "../task/keys/names.ts";
import { TASK_STATES } from "../task/records/state.ts";
import { durationArgument, pageOf } from "./arguments.ts";
import type { Cli } from "./cli.ts";
import { EXIT } from "./failure.ts";
import { catchStopSignals } from "./stop-signal.ts";

/** Options that select the tasks to change, and limit or preview the change. */
export interface ManyArguments {
  readonly queue?: string;
  readonly fromQueue?: string;
  readonly name?: string;
  readonly state?: readonly TaskState[];
  readonly error?: string;
  readonly prefix?: string;
  readonly since?: string;
  readonly until?: string;
  readonly all?: boolean;
  readonly limit?: string;
  readonly dryRun?: boolean;
  readonly cursor?: string;
  readonly ifRevision?: string;
}

/** Adds the options of {@link ManyArguments}; `queueFlag` if `--queue` has another meaning. */
export function addManyOptions(command: Command, queueFlag = "--queue"): Command {
  return command
    .option(`${queueFlag} <name>`, "only tasks in this queue")
    .option("--name <task>", "only tasks with this name")
    .addOption(new Option("--state <state...>", "only tasks in these states").choices(TASK_STATES))
    .option("--error <name>", "only tasks whose last error has this name or code")
    .option("--prefix <prefix>", "only ids with this prefix")
    .option("--since <time>", "only tasks created or changed since this time, such as 10m")
    .option("--until <time>", "only tasks created up to this time, such as 7d")
    .option("--all", "select all tasks")
    .option("--dry-run", "list the matching tasks without changing them")
    .option("--limit <n>", "maximum number of tasks (default: all)")
    .option("--cursor <cursor>", "continue from the cursor that an earlier run printed");
}

/**
 * The given filter, or `undefined` if ids are given.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when there is neither, or both: a forgotten
 *   argument must not change everything.
 */
export function filterUnlessIds(
  ids: readonly string[],
  given: ManyArguments,
  queue: string | undefined,
): TaskFilter | undefined {
  const { name, state, error, prefix, since, until, all } = given;
  const filter: TaskFilter = {
    ...(queue !== undefined && { queue }),
    ...(name !== undefined && { name }),
    ...(state !== undefined && { state }),
    ...(error !== undefined && { error }),
    ...(prefix !== undefined && { prefix }),
    ...(since !== undefined && { since: durationArgument(since) }),
    ...(until !== undefined && { until: durationArgument(until) }),
  };
  if (prefix === "") {
    throw new InvalidOptionsError("--prefix is empty; for all tasks, use --all.");
  }
  const filtered = Object.keys(filter).length > 0;
  const many = filtered || all || given.dryRun || given.limit !== undefined || given.cursor;
  if (ids.length > 0) {
    if (many)
      throw new InvalidOptionsError(
        "Task ids cannot be combined with filters, --all, --limit, --cursor or --dry-run.",
      );
    for (const id of ids) requireId(id);
    return undefined;
  }
  if (given.ifRevision !== undefined) {
    throw new InvalidOptionsError(
      "--if-revision requires task ids. With filters, each task is rechecked before it is changed.",
    );
  }
  if (filtered) return filter;
  if (all) return { prefix: "" };
  throw new InvalidOptionsError(
    "No tasks selected. Pass task ids, a filter such as --name, or --all.",
  );
}

/**
 * Changes the tasks and prints their ids, then a summary with the word `done`, such as "cancelled".
 */
export async function sayMany(
  cli: Cli,
  { limit, dryRun = false, cursor }: ManyArguments,
  done: string,
  act: (options: ManyOptions) => Promise<ManyReport>,
): Promise<void> {
  const { output } = cli;
  using stop = catchStopSignals(cli.clock);
  let reached = { done: 0, skipped: 0, cursor };
  const options: ManyOptions = {
    dryRun,
    signal: stop.signal,
    ...pageOf({ limit, cursor }),
    onProgress: ({ ids, ...progress }) => {
      reached = progress;
      for (const id of ids) {
        if (output.json) output.record({ id, dryRun });
        else output.line(id);
      }
    },
  };
  await act(options).catch((error: unknown) => {
    if (!stop.signal.aborted) throw error;
    // A script must not take an interrupted run for a complete one.
    cli.exitCode = EXIT.failed;
  });
  const rest = reached.skipped > 0 ? `; ${reached.skipped} could not be ${done}` : "";
  const more = reached.cursor === undefined ? "" : `; continue with --cursor ${reached.cursor}`;
  output.note(`${reached.done} ${dryRun ? "would be " : ""}${done}${rest}${more}.`, reached);
}
