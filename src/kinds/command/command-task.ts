/**
 * Defines `commandTask`, a task that runs a program without a shell.
 *
 * An attempt computes the command from the input, and starts it in its own POSIX session. When the
 * program has exited, whatever it left behind is killed, and the exit code decides the outcome.
 *
 * If the attempt has to stop (a cancel, a timeout, a shutdown, a lost lease), the session gets
 * SIGTERM, and SIGKILL after `killGrace`. The attempt then ends with the reason for the stop,
 * unless `zeroMeansDone` is set and the program exits with 0. If the worker is killed, the session
 * is killed at once, and the next attempt starts when the worker's lease has expired.
 */

import { type Clock, systemClock } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import {
  type BaseTask,
  defineTask,
  ONLY_RUNS_PROGRAM,
  PROGRAM_STOP,
} from "../../task/define/task-kind.ts";
import {
  type CommandOutput,
  type CommandResult,
  type CommandResults,
  type CommandTaskOptions,
  resolveCommandOptions,
} from "./command-options.ts";
import { blameDeletedFolder } from "./own-folders.ts";
import { commandResultOf, runCommand } from "./run-command.ts";

/**
 * Defines a task that runs a program. Its output goes to the task's log, line by line. The end of
 * the output is the result, unless `result` asks for something else: `"text"`, `"lines"`, `"json"`,
 * or the return value of a function.
 *
 * Needs a POSIX system with `/bin/sh`. Fails for good if the program does not exist or cannot be
 * executed. For exit codes that `exitCodes` does not mention, the retry policy decides.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function commandTask<Out, Parsed = unknown, In = Parsed>(
  options: CommandTaskOptions<Parsed, In> & {
    readonly result: (output: CommandOutput) => Out | Promise<Out>;
  },
  runtime?: CommandWorld,
): BaseTask<In, Out>;
export function commandTask<Kind extends keyof CommandResults, Parsed = unknown, In = Parsed>(
  options: CommandTaskOptions<Parsed, In> & { readonly result: Kind },
  runtime?: CommandWorld,
): BaseTask<In, CommandResults[Kind]>;
export function commandTask<Parsed = unknown, In = Parsed>(
  options: CommandTaskOptions<Parsed, In>,
  runtime?: CommandWorld,
): BaseTask<In, CommandOutput>;
export function commandTask<Parsed, In>(
  options: CommandTaskOptions<Parsed, In> & { readonly result?: CommandResult | undefined },
  runtime: CommandWorld = { clock: systemClock },
): BaseTask<In> {
  requireKnownKeys("The second argument of commandTask", runtime, ["clock"]);
  const { clock } = runtime;
  const resolved = resolveCommandOptions(options);
  const task = defineTask<never>({
    ...resolved.definition,
    async run(input, context) {
      const ran = await runCommand(resolved, input, context, clock).catch(blameDeletedFolder);
      return commandResultOf(resolved, ran, context.signal);
    },
  }) as BaseTask<In>;
  const { killGraceMs, zeroMeansDone } = resolved;
  // Internal hints for the worker, such as how long to wait for a stopped attempt to end.
  return Object.assign(task, {
    [PROGRAM_STOP]: { stopsWithinMs: killGraceMs + CLEAN_UP_MS, zeroMeansDone },
    [ONLY_RUNS_PROGRAM]: true,
  });
}

/** Time to kill a program and read the rest of its output. */
const CLEAN_UP_MS = 2_000;

/** The clock, for tests. Default: the real one. */
export interface CommandWorld {
  readonly clock: Clock;
}
