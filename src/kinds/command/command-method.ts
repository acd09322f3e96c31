/**
 * Builds an agent's method from a command, so that an agent can serve a script or any other
 * program. Each call runs the program as a command task would: the input is JSON on standard input,
 * and by default the result is what the program printed last. The program can report progress, a
 * final error or a coming reboot on descriptor 3 (`ControlChannel`).
 *
 * A reboot needs care. If a method throws, the agent withdraws the announced reboot, and the task's
 * concurrency permits are freed although the node may be going down. So once a reboot is recorded,
 * only a real failure of the program is thrown. Being killed by the shutdown, being cancelled, and
 * printing unusable output are not errors then.
 */
import { resolve } from "node:path";
import { onAbort } from "../../base/async/aborted.ts";
import { messageOf } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { AgentCall, AgentMethod } from "../rpc/agent-method.ts";
import type { CallAbortedError } from "../rpc/rpc-errors.ts";
import { markNotStarted } from "../rpc/start-failures.ts";
import { CommandBadOutputError, CommandFailedError, isUnstartable } from "./command-errors.ts";
import {
  type CommandOutput,
  type CommandResults,
  type CommandTaskOptions,
  METHOD_OPTIONS,
  type ResolvedCommandOptions,
  requireCommand,
  resolveCommandOptions,
} from "./command-options.ts";
import { ControlChannel } from "./control-channel.ts";
import { findProgram } from "./find-program.ts";
import { requireInterpreter } from "./interpreter.ts";
import { printedResult } from "./printed-result.ts";
import type { ProcessEnd, ProcessGroup } from "./process-group.ts";
import {
  commandResultOf,
  commandVariables,
  parseCommandOutput,
  runCommand,
} from "./run-command.ts";

/** The options of a command task that apply to a method. */
export interface CommandMethodOptions
  extends Pick<
    CommandTaskOptions<unknown, unknown>,
    "cwd" | "env" | "outputBytesMax" | "exitCodes" | "killGrace" | "zeroMeansDone" | "limits"
  > {
  readonly command: string | readonly string[];
  /** Default: what the program printed last. */
  readonly result?: keyof CommandResults;
}

const SHUTDOWN_SIGNALS = ["SIGHUP", "SIGKILL", "SIGTERM"];
/** The exit codes of a shell whose child was killed by one of these signals. */
const SHUTDOWN_EXIT_CODES = [129, 137, 143];
/** A stopping agent gives up its calls after 5 s, and their programs must be gone by then. */
const STOPPING_GRACE_MS = 4_000;

/**
 * Creates a method of `agent`, after checking that its program can be started. Paths in
 * `methodOptions` are relative to `folder`, which is also the default working directory.
 *
 * @throws InvalidOptionsError, CommandNotFoundError or CommandNotExecutableError.
 */
export async function commandMethod(
  methodOptions: CommandMethodOptions,
  { agent, folder, clock }: { agent: string; folder: string; clock: Clock },
): Promise<AgentMethod> {
  requireKnownKeys("A method", methodOptions, METHOD_OPTIONS);
  const { result = "text" } = methodOptions;
  const options = resolveCommandOptions({ name: agent, ...methodOptions, result });
  const [name, ...args] = requireCommand(options.command);
  const cwd = resolve(folder, options.cwd ?? ".");
  const { PATH, PYTHONUNBUFFERED = "1" } = commandVariables(options);
  const program = await findProgram(name.includes("/") ? resolve(folder, name) : name, cwd, PATH);
  await requireInterpreter(program, cwd, PATH);
  return async (input, call) => {
    // Checked again for each call. A missing interpreter would give exit code 127, which cannot be
    // told from a program that has run. `markNotStarted` tells the worker that nothing has run.
    await findProgram(program, cwd, PATH)
      .then(() => requireInterpreter(program, cwd, PATH))
      .catch((error: Error) => Promise.reject(markNotStarted(error)));
    const env = {
      PYTHONUNBUFFERED,
      ETASK_AGENT: agent,
      ETASK_METHOD: call.method,
      ETASK_BEGUN: `${call.begun}`,
    };
    // Always a value and a newline: JSON parsers fail on empty input, and `read` without a newline.
    const stdin = `${JSON.stringify(input ?? null)}\n`;
    const command = () => ({ program, args, cwd, env, stdin });
    const printed = (output: CommandOutput) => printedResult(output, (text) => call.log(text));
    return serve({ ...options, command, result: methodOptions.result ?? printed }, call, clock);
  };
}

async function serve(
  options: ResolvedCommandOptions,
  call: AgentCall,
  clock: Clock,
): Promise<unknown> {
  let channel: ControlChannel | undefined;
  const context = { ...call, id: call.task };
  let cleanUp = () => {};
  const run = await runCommand(options, undefined, context, clock, (socket, group) => {
    channel = new ControlChannel(call, socket, () => group.kill());
    cleanUp = killBeforeAgentStops(group, call.signal, clock);
  })
    .catch(rethrowMarkingNotStarted)
    .finally(() => cleanUp());
  const reported = await channel?.finish();
  if (!reported?.reboots) return commandResultOf(options, run, call.signal);
  try {
    if (run.wasStopped || wasInterrupted(run.end))
      return await parseCommandOutput(options.result, run.output);
    return await commandResultOf(options, run, call.signal);
  } catch (error) {
    if (!(error instanceof CommandBadOutputError)) throw error;
    call.log(`etask: the reboot has no result. ${messageOf(error)}`);
    return undefined;
  }
}

/** `runCommand` throws these errors only if the program has not started. */
function rethrowMarkingNotStarted(error: unknown): never {
  const isNotStarted = isUnstartable(error) || error instanceof CommandFailedError;
  throw isNotStarted ? markNotStarted(error) : error;
}

function wasInterrupted({ signal, exitCode = 0 }: ProcessEnd): boolean {
  return SHUTDOWN_SIGNALS.includes(signal ?? "") || SHUTDOWN_EXIT_CODES.includes(exitCode);
}

/** Kills the program shortly before a stopping agent gives up. Returns a function that cancels. */
function killBeforeAgentStops(group: ProcessGroup, signal: AbortSignal, clock: Clock): () => void {
  let cancel = () => {};
  const cleanUp = onAbort(signal, () => {
    if ((signal.reason as CallAbortedError).reason !== "stopping") return;
    cancel = clock.after(STOPPING_GRACE_MS, () => group.kill());
  });
  return () => {
    cleanUp();
    cancel();
  };
}
