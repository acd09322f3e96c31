import { type Command, Option } from "commander";
import { durationMs } from "../../base/duration.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { WAIT_MS_MAX } from "../../base/wait-limit.ts";
import type { DelayOptions, TaskHandle, WaitOptions } from "../../index.ts";
import { atOption, durationArgument, readInput } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { loadTasksIn } from "../load-tasks.ts";
import { addTaskOptions, taskOptionsOf } from "../task-options.ts";

interface Options extends GlobalOptions {
  readonly input?: string;
  readonly app?: string;
  readonly id?: string;
  readonly idPrefix?: string;
  readonly wait?: boolean;
  readonly waitTimeout?: string;
  readonly in?: string;
  readonly at?: string;
}

const EXAMPLES = `
Prints the task's id, and with --wait also its result as JSON. The exit code is 1 if the task
fails or --wait-timeout expires. With --app, the task's definition overrides the defaults above.

Examples:
  $ etask enqueue disk.format --input '{"device":"/dev/sdb"}' --id-prefix node-7/
  $ etask enqueue report.build --input @report.json --app tasks.ts --wait --wait-timeout 5m
  $ etask enqueue disk.scan --unique sdb
  $ etask enqueue mail.send --in 2h --expires-in 1d --timeout 30s --total-timeout 1h
  $ etask enqueue disk.scrub --when idle --preempt --queue slow --id scrub/sdb
  $ etask enqueue report.build --at 2030-01-31T09:00:00Z
  $ echo '[1,2,3]' | etask enqueue sum --input - --priority 9 --header trace=abc
`;

/** Adds `etask enqueue`. */
export function addEnqueue(program: Command, cli: Cli): void {
  const command = program
    .command("enqueue")
    .summary("enqueue a task")
    .description("Enqueues a task and prints its id once it is stored on disk.")
    .argument("<name>", "task name")
    .option("--input <json>", "task input: JSON, @FILE, or - for stdin (default: none)")
    .option("--app <file>", "app module; without it, no schema or limit of the task applies")
    .option("--id <id>", "task id; if it already exists, no task is created (default: generated)")
    .addOption(new Option("--id-prefix <prefix>", "prefix of the generated id").conflicts("id"))
    .option("--in <duration>", "run after this delay")
    .addOption(atOption());
  addTaskOptions(command)
    .option("--wait", "wait for the task to finish and print its result")
    .option("--wait-timeout <duration>", "with --wait: maximum time to wait (default: no limit)")
    .addHelpText("after", EXAMPLES)
    .action((name: string, _options, command: Command) =>
      enqueue(cli, name, command.optsWithGlobals<Options>()),
    );
}

async function enqueue(cli: Cli, name: string, options: Options): Promise<void> {
  const wait = waitOptionsOf(options);
  const delayOptions = delayOptionsOf(options);
  const input = await readInput(options.input, cli.stdin);
  const tasks = await loadTasksIn(options);
  await withApp(cli, { ...options, tasks }, async (app) => {
    if (options.app !== undefined) app.registry.get(name);
    const task = await app.enqueue(name, input, delayOptions);
    sayEnqueued(cli, task);
    if (options.wait === true) await waitFor(cli, task, wait);
  });
}

function sayEnqueued({ output }: Cli, { id, created, revision }: TaskHandle): void {
  if (output.json) output.record({ id, created, revision });
  else output.line(id);
  if (!created) output.note(`task ${id} already exists; no new task was created`, { id });
}

/** Checked before the task is enqueued. */
function waitOptionsOf({ wait, waitTimeout }: Options): WaitOptions {
  if (waitTimeout === undefined) return {};
  if (wait !== true) throw new InvalidOptionsError("--wait-timeout requires --wait.");
  const given = durationArgument(waitTimeout);
  return { timeout: durationMs("--wait-timeout", given, 1, WAIT_MS_MAX) };
}

async function waitFor(cli: Cli, task: TaskHandle, options: WaitOptions): Promise<void> {
  const result = (await task.result(options)) ?? null;
  if (cli.output.json) cli.output.record({ id: task.id, state: "succeeded", result });
  else cli.output.record(result);
}

function delayOptionsOf(options: Options): DelayOptions {
  const { id, idPrefix, in: delay, at } = options;
  return {
    ...taskOptionsOf(options),
    ...(id !== undefined && { id }),
    ...(idPrefix !== undefined && { idPrefix }),
    ...(delay !== undefined && { in: durationArgument(delay) }),
    ...(at !== undefined && { at }),
  };
}
