/**
 * Defines `etask enqueue`. It reads the task options from the flags, enqueues one task, or one for
 * each input of `--each`, and prints the ids. With `--wait`, it then prints the results.
 */

import { type Command, Option } from "commander";
import { onlyFields } from "../../app/operations/field.ts";
import { FLAGGED_OPTIONS } from "../../app/operations/fields.ts";
import { refuseJobs } from "../../app/operations/jobs.ts";
import { WAIT_MS_MAX } from "../../base/async/wait-limit.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { durationMs } from "../../base/time/duration.ts";
import type { TaskHandle, WaitOptions } from "../../index.ts";
import { EnqueuePartialError } from "../../task/define/enqueuer.ts";
import { durationArgument, type EachInputs, readEach } from "../arguments.ts";
import type { Cli } from "../cli.ts";
import { actOnEach } from "../failure.ts";
import { addFlags } from "../flags.ts";
import { type CommandRun, operationOf, print, runWithApp } from "../operation-commands.ts";
import { notePauses } from "../pause-notes.ts";
import { addTaskOptions } from "../task-options.ts";

const EXAMPLES = `
Prints the task's id, and with --wait also its result as JSON. The exit code is 1 if the task
fails or --wait-timeout expires. With --app, the task's definition overrides the defaults above.

--each reads a JSON array of inputs, or JSON Lines with one input per line, up to 256 MiB. If an
input is invalid, nothing is enqueued. The ids are printed in the order of the inputs.

Examples:
  $ etask enqueue report.build --input "@report.json" --app tasks.ts --wait --wait-timeout 5m
  $ etask enqueue disk.format --input '{"device":"/dev/sdb"}' --id-prefix node-7/
  $ etask enqueue mail.send --each mails.jsonl --queue mail
  $ etask enqueue disk.scan --unique sdb --tag rack:7 --tag ticket:81
  $ etask enqueue mail.send --in 2h --expires-in 1d --timeout 30s --total-timeout 1h
  $ etask enqueue disk.scrub --when idle --preempt --queue slow --id ticket-82
  $ etask enqueue report.build --at 2030-01-31T09:00:00Z
  $ echo '[1,2,3]' | etask enqueue sum --input - --priority 9 --header trace=abc
`;

/** Adds `etask enqueue`. */
export function addEnqueue(program: Command, cli: Cli): void {
  const command = program
    .command("enqueue")
    .summary("enqueue a task")
    .description("Enqueues a task and prints its id once it is stored on disk.")
    .argument("<name>", "task name");
  const own = ["input", ...FLAGGED_OPTIONS.once];
  const readFields = addFlags(command, onlyFields(operationOf("tasks.enqueue").options ?? {}, own));
  const readOptions = addTaskOptions(command);
  const each = new Option(
    "--each <file>",
    "enqueue one task per array item or line of JSON; - for stdin",
  );
  const replace = new Option(
    "--replace",
    "like --replace-always, but fail if the cancelled task may have done its work",
  );
  command
    .addOption(each.conflicts(["input", "id", "unique"]))
    .option("--replace-always", "with --unique: cancel the key's task, and start once it has ended")
    .addOption(replace.conflicts("replaceAlways"))
    .option("--wait", "wait for the task to finish and print its result")
    .option("--wait-timeout <duration>", "with --wait: maximum time to wait (default: no limit)")
    .addHelpText("after", EXAMPLES)
    .action(async (name: string) => {
      const given = command.optsWithGlobals();
      const wait = waitOptionsOf(given);
      const flags = { ...(await readOptions(given, cli)), ...(await readFields(given, cli)) };
      const replaceMode = given.replaceAlways ? "always" : given.replace;
      const input = replaceMode
        ? { ...flags, unique: replacing(given.unique, replaceMode) }
        : flags;
      const list = given.each === undefined ? undefined : await readEach(given.each, cli.stdin);
      await runWithApp({ cli, given, input }, "tasks.enqueue", async (run) => {
        // With an app module, this throws if the app has no task of that name.
        if (given.app !== undefined) run.app.registry.get(name);
        await refuseJobs(run.app, name);
        const { input: one, ...options } = run.input;
        const tasks = list
          ? await enqueueList(run, name, list)
          : [await run.app.tasks.enqueue(name, one, options)];
        for (const task of tasks) printEnqueued(run, task);
        const ids = tasks.filter(({ created }) => created).map(({ id }) => id);
        await notePauses(run, ids);
        if (given.wait) await waitFor(run, tasks, wait);
      });
    });
}

/** The `unique` option for `--replace` or `--replace-always`. */
function replacing(key: string | undefined, replace: true | "always") {
  if (key !== undefined) return { key, replace };
  const flag = replace === true ? "--replace" : "--replace-always";
  throw new InvalidOptionsError(`${flag} needs a key. Add --unique KEY.`);
}

/**
 * Enqueues the inputs of `--each`. Errors name an input by its index in the list, so they are
 * rewritten to name its line or item number.
 */
async function enqueueList(
  run: CommandRun,
  name: string,
  { unit, inputs }: EachInputs,
): Promise<TaskHandle[]> {
  const { cli, app, input } = run;
  if (inputs.length === 0) cli.output.note("The --each input is empty; no task was enqueued.");
  const items = inputs.map(({ value }) => ({ input: value }));
  return app.tasks.enqueueMany(name, items, input).catch((error: Error) => {
    if (error instanceof EnqueuePartialError) {
      const missing = error.missing.map(({ index }) => String(inputs[index]?.number));
      for (const task of error.landed) printEnqueued(run, task);
      error.message = `The store did not confirm the tasks of ${unit}s ${firstFew(missing)}.`;
    }
    error.message = error.message.replace(
      /input\[(\d+)\]/,
      (_, index) => `input (${unit} ${inputs[index]?.number})`,
    );
    throw error;
  });
}

function printEnqueued(run: CommandRun, { id, created, revision }: TaskHandle): void {
  const { output } = run.cli;
  print(run, { id, created, revision }, () => output.line(id));
  if (!created) output.note(`task ${id} already exists; no new task was created`, { id });
}

/** Validates the flags for waiting. Called first, so that a wrong flag enqueues nothing. */
function waitOptionsOf({ wait, waitTimeout }: { wait?: true; waitTimeout?: string }): WaitOptions {
  if (waitTimeout === undefined) return {};
  if (wait !== true) throw new InvalidOptionsError("--wait-timeout requires --wait.");
  const given = durationArgument(waitTimeout);
  return { timeout: durationMs("--wait-timeout", given, 1, WAIT_MS_MAX) };
}

/** Prints the results in order. All waits begin at once, so that they share the timeout. */
async function waitFor(run: CommandRun, tasks: readonly TaskHandle[], wait: WaitOptions) {
  const results = new Map(tasks.map((task) => [task.id, task.result(wait)]));
  // A result may reject before it is awaited below, which must not be an unhandled rejection.
  for (const result of results.values()) result.catch(() => {});
  await actOnEach(run.cli, [...results.keys()], async (id) => {
    const result = (await results.get(id)) ?? null;
    print(run, { id, state: "succeeded", result }, ({ output }) => output.record(result));
  });
}
