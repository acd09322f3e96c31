import { type Command, Option } from "commander";
import { ageText } from "../../base/duration.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { momentMs } from "../../base/moment.ts";
import type {
  DeadLetter,
  DeadLetterFilter,
  EditOptions,
  FailReason,
  FinalState,
  RetryManyReport,
} from "../../index.ts";
import { requireId, requireQueue } from "../../task/keys/names.ts";
import { FAIL_REASONS } from "../../task/query/query.ts";
import { FINAL_STATES } from "../../task/records/state.ts";
import {
  atOption,
  durationArgument,
  ifRevisionOf,
  ifRevisionOption,
  pageOf,
  pastOption,
  readInput,
  wholeNumber,
} from "../arguments.ts";
import { type Cli, type GlobalOptions, storeUrlOf, withApp } from "../cli.ts";
import { actOnEach, EXIT } from "../failure.ts";
import { loadTasksIn, type WithTasks } from "../load-tasks.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { noneText, shortened } from "../task-text.ts";

interface FilterArguments {
  readonly queue?: string;
  readonly reason?: FailReason;
  readonly error?: string;
  readonly name?: string;
  readonly prefix?: string;
  readonly since?: string;
  readonly until?: string;
  readonly limit?: string;
}

interface FailedArguments extends GlobalOptions, FilterArguments {
  readonly cursor?: string;
  readonly at?: string;
}

interface RetryArguments extends WithTasks, FilterArguments {
  readonly cursor?: string;
  readonly ifRevision?: string;
  readonly state?: readonly FinalState[];
  readonly all?: boolean;
  readonly dryRun?: boolean;
  readonly input?: string;
  readonly toQueue?: string;
  readonly priority?: string;
  readonly in?: string;
  readonly at?: string;
}

const FAILED_EXAMPLES = `
Examples:
  $ etask tasks failed --queue mail --reason timeout
  $ etask tasks failed --error TimeoutError --json | jq -r .id
`;

const RETRY_EXAMPLES = `
With ids, retries those tasks, whatever their final state. Without ids, retries the failed tasks
that match all filters, or every failed task with --all; --state selects other final states. Steps
are retried with their parent task. A retry is a new generation of the same task: its attempts and
timeouts are reset, and its history is kept.

Examples:
  $ etask tasks retry node-7/sdb --input '{"device":"/dev/sdc"}'
  $ etask tasks retry --queue mail --error TimeoutError --limit 1000 --dry-run
  $ etask tasks retry --state failed expired --since 2h
`;

/** Adds `etask tasks failed` and `retry`. */
export function addTasksFailed(tasks: Command, cli: Cli): void {
  const failed = tasks
    .command("failed")
    .description("Lists failed tasks (dead letters) with their reasons, by queue, oldest first.");
  addFilters(failed)
    .option("--limit <n>", "page size, 1 to 1000 (default: 100)")
    .option("--cursor <key>", "cursor printed by the previous page")
    .addOption(pastOption())
    .addHelpText("after", FAILED_EXAMPLES)
    .action((_options, command: Command) =>
      listFailed(cli, command.optsWithGlobals<FailedArguments>()),
    );
  const retry = tasks
    .command("retry")
    .description("Retries failed or other finished tasks.")
    .argument("[ids...]", "task ids; omit to select failed tasks by filters");
  addFilters(retry)
    .addOption(
      new Option("--state <state...>", "select these final states (default: failed)").choices(
        FINAL_STATES,
      ),
    )
    .option("--all", "select all failed tasks")
    .option("--limit <n>", "maximum number of tasks (default: all)")
    .option("--cursor <cursor>", "continue from the cursor that an earlier run printed")
    .option("--dry-run", "list the matching tasks without retrying them")
    .option("--input <json>", "new input: JSON, @FILE, or - for stdin")
    .option("--app <file>", "app module, to validate the new input")
    .option("--to-queue <name>", "move to this queue")
    .option("--priority <n>", "new priority, 0 to 9; 9 runs first")
    .option("--in <duration>", "run after this delay")
    .addOption(atOption())
    .addOption(ifRevisionOption())
    .addHelpText("after", RETRY_EXAMPLES)
    .action((ids: readonly string[], _options, command: Command) =>
      retryTasks(cli, ids, command.optsWithGlobals<RetryArguments>()),
    );
}

function addFilters(command: Command): Command {
  return command
    .option("--queue <name>", "only tasks in this queue")
    .addOption(
      new Option("--reason <reason>", "only tasks that failed for this reason").choices(
        FAIL_REASONS,
      ),
    )
    .option("--error <name>", "only tasks whose error has this name or code")
    .option("--name <task>", "only tasks with this name")
    .option("--prefix <prefix>", "only ids with this prefix")
    .option(
      "--since <time>",
      "only tasks that failed since this time, such as 10m or 2030-01-31T09:00Z",
    )
    .option("--until <time>", "only tasks that failed up to this time");
}

/** Makes relative times absolute, so that they do not shift while the command runs. */
function sinceNow<T extends Pick<DeadLetterFilter, "since" | "until">>(filter: T, now: number): T {
  const { since, until } = filter;
  return {
    ...filter,
    ...(since !== undefined && { since: new Date(momentMs("since", since, now)) }),
    ...(until !== undefined && { until: new Date(momentMs("until", until, now)) }),
  };
}

function filterOf(given: FilterArguments) {
  const { queue, reason, error, name, prefix, since, until } = given;
  return {
    ...(since !== undefined && { since: durationArgument(since) }),
    ...(until !== undefined && { until: durationArgument(until) }),
    ...(queue !== undefined && { queue }),
    ...(reason !== undefined && { reason }),
    ...(error !== undefined && { error }),
    ...(name !== undefined && { name }),
    ...(prefix !== undefined && { prefix }),
  };
}

async function listFailed(cli: Cli, options: FailedArguments): Promise<void> {
  const { output } = cli;
  const page = await withApp(cli, { ...options, reads: true }, ({ broker }) =>
    broker.deadLetters({
      ...filterOf(options),
      ...pageOf(options),
    }),
  );
  if (output.json) for (const letter of page.letters) output.record(letter);
  else if (page.letters.length > 0) output.table(...tableOf(page.letters, cli.clock.now()));
  else if (page.cursor === undefined) {
    const filters = { ...filterOf(options), cursor: options.cursor };
    output.note(noneText("failed tasks", storeUrlOf(cli, options), filters));
  }
  if (page.cursor === undefined) return;
  const { cursor: next, revision } = page;
  output.note(`More results: add --cursor ${next}`, { cursor: next, revision });
}

function tableOf(letters: readonly DeadLetter[], now: number): [string[], string[][]] {
  const rows = letters.map(({ id, name, queue, reason, attempt, error, failedAt }) => [
    id,
    name,
    queue,
    reason,
    String(attempt),
    ageText(now - failedAt.getTime()),
    shortened(`${error.name}: ${error.message}`, ERROR_SHOWN_MAX),
  ]);
  return [["ID", "NAME", "QUEUE", "REASON", "ATTEMPT", "AGE", "ERROR"], rows];
}

const ERROR_SHOWN_MAX = 80;
/** Most tasks retried before their ids are printed. */
const PAGE = 1_000;

async function retryTasks(cli: Cli, ids: readonly string[], options: RetryArguments) {
  const { output } = cli;
  const { state } = options;
  const filter = { ...filterOf(options), ...(state !== undefined && { state }) };
  requireOneWay(ids, filter, options);
  const change = await changeOf(cli, options);
  const tasks = await loadTasksIn(options);
  await withApp(cli, { ...options, tasks }, async ({ broker, tasks: all }) => {
    if (ids.length > 0) {
      await actOnEach(cli, ids, async (id) => {
        const receipt = await broker.retry(id, change);
        if (output.json) output.record(receipt);
        else output.line(`${receipt.id} will run again as generation ${receipt.generation}`);
      });
      return;
    }
    const { dryRun = false } = options;
    const fixed = sinceNow(filter, cli.clock.now());
    const report = await retryFitting(cli, options, (page) =>
      all.retryMany({ ...fixed, ...page, dryRun, change }),
    );
    if (!output.json && report.retried + report.skipped === 0 && !report.more) {
      const what = `${(state ?? ["failed"]).join(" or ")} tasks`;
      output.note(noneText(what, storeUrlOf(cli, options), { ...filter, state: undefined }));
      return;
    }
    sayReport(cli, report, dryRun);
  });
}

/** Retries all matching tasks, or `--limit` of them, and prints their ids. */
async function retryFitting(
  cli: Cli,
  given: RetryArguments,
  retry: (page: { readonly limit: number; readonly cursor?: string }) => Promise<RetryManyReport>,
): Promise<RetryManyReport> {
  using stop = catchStopSignals(cli.clock);
  const { limit = Number.POSITIVE_INFINITY, ...from } = pageOf({
    limit: given.limit,
    cursor: given.cursor,
  });
  const ids: string[] = [];
  let [skipped, cursor] = [0, from.cursor];
  do {
    const most = Math.min(PAGE, limit - ids.length);
    const page = await retry({ limit: most, ...(cursor !== undefined && { cursor }) });
    ids.push(...page.ids);
    skipped += page.skipped;
    cursor = page.cursor;
    if (!cli.output.json) for (const id of page.ids) cli.output.line(id);
    await cli.output.flushed();
  } while (cursor !== undefined && ids.length < limit && !stop.signal.aborted);
  if (cursor !== undefined && stop.signal.aborted) cli.exitCode = EXIT.failed;
  return { retried: ids.length, skipped, ids, more: cursor !== undefined, cursor };
}

/** Requires either ids or filters: a forgotten argument must not retry everything. */
function requireOneWay(ids: readonly string[], filter: object, options: RetryArguments) {
  const { all, dryRun, limit, cursor } = options;
  const filtered = Object.keys(filter).length > 0;
  if (ids.length > 0 && (filtered || all || dryRun || limit !== undefined || cursor)) {
    throw new InvalidOptionsError(
      "Task ids cannot be combined with filters, --all, --limit, --cursor or --dry-run.",
    );
  }
  if (ids.length === 0 && !filtered && !all) {
    throw new InvalidOptionsError(
      "No tasks selected. Pass task ids, a filter such as --queue, or --all.",
    );
  }
  for (const id of ids) requireId(id);
}

async function changeOf(cli: Cli, options: RetryArguments): Promise<EditOptions> {
  const { input, toQueue, priority, in: delay, at } = options;
  return {
    ...(input !== undefined && { input: await readInput(input, cli.stdin) }),
    ...(toQueue !== undefined && { queue: requireQueue(toQueue, "--to-queue") }),
    ...(priority !== undefined && { priority: wholeNumber("--priority", priority) }),
    ...(delay !== undefined && { in: durationArgument(delay) }),
    ...(at !== undefined && { at }),
    ...ifRevisionOf(options),
  };
}

function sayReport({ output }: Cli, report: RetryManyReport, dryRun: boolean): void {
  const { retried, skipped, cursor } = report;
  if (output.json) {
    output.record({ ...report, dryRun });
    return;
  }
  const would = dryRun ? "would be retried" : "retried";
  const rest =
    skipped > 0
      ? `; ${skipped} skipped (already retried or removed, unique key in use, or steps still running)`
      : "";
  const others = cursor === undefined ? "" : `; more may match: continue with --cursor ${cursor}`;
  output.note(`${retried} ${would}${rest}${others}.`);
}
