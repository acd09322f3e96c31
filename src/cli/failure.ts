/**
 * Turns an error into what the command line shows: a message, a hint on what to do next, and an
 * exit code. `REMEDIES` has the hint and the exit code for each of etask's error codes.
 */
import { type ErrorCode, isEtaskError, messageOf } from "../base/errors.ts";
import { refusalFindings } from "../diagnosis/postgres.ts";
import type { TaskFailure } from "../index.ts";
import { StoreMovedError } from "../task/records/meta.ts";
import type { Cli } from "./cli.ts";
import type { Output } from "./output.ts";

/** Exit codes of the program; `away`: the store cannot be used. */
export const EXIT = { done: 0, failed: 1, usage: 2, away: 3 } as const;

/** The exit code for an error, and a hint for the user. */
export interface Remedy {
  readonly exit: number;
  readonly hint: string;
}

const failed = (hint: string): Remedy => ({ exit: EXIT.failed, hint });
const usage = (hint: string): Remedy => ({ exit: EXIT.usage, hint });
const away = (hint: string): Remedy => ({ exit: EXIT.away, hint });

const REMEDIES: Readonly<Record<ErrorCode, Remedy>> = {
  INVALID_OPTIONS: usage("Run etask help COMMAND for the valid options."),
  PACKAGE_BUNDLED: failed("See docs/guides/frameworks.md#bundlers for each bundler's settings."),
  PACKAGE_REPLACED: failed("Run the command again when the installation has finished."),
  INVALID_INPUT: usage("Correct the input; nothing was written."),
  NOT_JSON: usage("Correct the input; nothing was written."),
  PAYLOAD_TOO_LARGE: usage("Store large data elsewhere and pass a reference."),
  INVALID_COMMIT: failed("Raise the limit named in the error, or store large data elsewhere."),
  UNKNOWN_TASK: usage("Check the task name, and the module that --app or package.json names."),
  TASK_UNBOUND: usage("The app module must export tasks, not call them at import time."),
  TASK_DUPLICATE: usage("Rename one of the two tasks in the app module."),
  TAG_MISMATCH: usage("Run etask tasks get ID to see the tags of the existing task."),
  ID_TAKEN: usage("Use another id, or omit it. Run etask tasks get ID to see the existing task."),
  TASK_NOT_FOUND: failed(
    "Run etask tasks list to see the existing tasks. The id of a job of etask/bullmq needs its " +
      "queue: etask tasks why ID --queue NAME (in tasks edit, --from-queue)",
  ),
  TASK_RUNNING: failed("Wait for the task to finish. Run etask tasks watch to follow it."),
  CHANGED_SINCE: failed("Review the current state, then repeat the command with the new revision."),
  TASK_ENDED: failed("To see how to run it again: etask tasks why ID"),
  TASK_NOT_ENDED: failed("To see what it waits for: etask tasks why ID"),
  TASK_NOT_UNIQUE: failed(
    "Wait for the task that holds the unique key, then try again. Cancelling it also frees the " +
      "key, but gives up its work and runs its undos.",
  ),
  TASK_CANCELLING: failed("Nothing was enqueued. Run etask tasks why ID to follow the other task."),
  TASK_HAS_PARENT: failed("Use the parent task instead. Run etask tasks tree ID to see its steps."),
  RETRY_REFUSED: failed("Check what the plan names. If it is safe, repeat the command with --yes."),
  TASK_FAILED: failed("Run etask tasks get ID for details."),
  FINAL_ERROR: failed("The handler marked the error as final, so the task is not retried."),
  STEP_FAILED: failed(
    "Run etask tasks tree ID to see the steps, and etask tasks why ID to see how to recover.",
  ),
  STEP_MISUSED: usage("See docs/guides/workflows.md for the rules for steps."),
  REPLAY_DIVERGED: usage("See docs/guides/changing-workflows.md for safe changes."),
  SCOPE_CLOSED: usage("See docs/guides/workflows.md for the rules for steps."),
  UNDO_FAILED: failed("Run etask tasks tree ID to see which steps were not undone, and why."),
  CALLBACK_CLOSED: failed("To see what a workflow waits for: etask tasks tree ID"),
  SIGNAL_REFUSED: failed("The workflow has received the signal, and answered with this error."),
  TASK_CANCELLED: failed("Run etask tasks get ID to see who cancelled it and why."),
  TASK_EXPIRED: failed("The task expired before it was started."),
  ENQUEUE_CUT: failed("Enqueue the remaining inputs, starting after the last accepted one."),
  ENQUEUE_PARTIAL: failed("Some tasks were accepted: repeat the call with the same ids."),
  EVENT_PARTIAL: failed("The event has stopped halfway: send it again with the same id."),
  WAIT_TIMEOUT: failed("The task continues. Run etask tasks get ID to see its progress."),
  ATTEMPT_STALE: failed("Another worker has taken over the task."),
  ATTEMPT_ABORTED: failed("The task returns to its queue."),
  REPLACED_TOO_LATE: failed("Check what the replaced task did, then run: etask tasks why ID"),
  OUTCOME_UNKNOWN: failed("Check whether the task took effect, then run: etask tasks why ID"),
  ATTEMPT_TIMEOUT: failed("The task timed out. Run etask tasks get ID for details."),
  TASK_NOT_LOADABLE: usage("Export the task from the module that defines it."),
  RUNNER_DIED: failed(
    "The attempt's thread or process exited. Run etask tasks get ID for details.",
  ),
  MEMORY_LIMIT: failed("Raise the task's memory limit, or reduce its memory use."),
  NOT_IN_RUNNER: usage("Do not start workers in the module of an isolated task."),
  INVALID_SCHEDULE: usage("Run etask schedules preview to see when a schedule would run."),
  SCHEDULE_NOT_FOUND: failed("Run etask schedules list to see the existing schedules."),
  SCHEDULE_EXISTS: failed("Choose another name, or use --replace."),
  SCHEDULE_CONFLICT: failed("Run etask schedules get NAME to see which app owns it."),
  LIMIT_NOT_FOUND: failed("Run etask limits list to see the existing limits."),
  LIMIT_CONFLICT: failed('Rename one of the two limits with its "across" option.'),
  RECORD_MALFORMED: failed("Run etask doctor to list damaged records."),
  DECODE_FAILED: failed("Pass --app with the module whose app has the codec and the key."),
  SCHEMA_VERSION: away("See docs/operating/upgrading.md for the order of an upgrade."),
  STORE_UNAVAILABLE: away(
    "Check that the store is running and that --store or ETASK_STORE points to it.",
  ),
  STORE_DENIED: away("Check the store URL, and the permissions of its user."),
  STORE_FULL: away("Free up space in the store, then try again."),
  STORE_NEARLY_FULL: away("Run etask doctor to see the store's usage and how to free up space."),
  STORE_BUSY: away("The store is overloaded. Try again later."),
  STORE_REFUSED: away("Fix the cause named in the error; retrying will not help."),
  STORE_CLOSED: failed("The command was interrupted."),
  STORE_URL: usage("The URL comes from --store or, if that is not set, from ETASK_STORE."),
  HISTORY_LOST: failed("Omit --after or --at to read the current state, or choose a later time."),
  LEASE_LOST: failed("This process's lease in the store expired. Try again."),
  AGENT_GONE: failed("Run etask agents list to see the live agents."),
  AGENT_RESTARTED: failed("The task is retried if its retry policy allows it."),
  AGENT_NOT_BACK: failed("Check the agent's node, then run: etask tasks why ID"),
  AGENT_IN_USE: failed("See what the node runs: etask agents get NAME"),
  AGENT_ABSENT: failed("Run etask agents list to see the live agents and their labels."),
  AGENT_BUSY: failed("The agent has reached its maximum number of calls; try again later."),
  AGENT_METHOD_UNKNOWN: failed("Run etask agents list to see each agent's methods."),
  AGENT_PROTOCOL: failed("Use the same version of etask for workers and agents."),
  AGENT_NAME_TAKEN: failed(
    "Use a unique name. Run etask agents list to see which agent has this one.",
  ),
  RPC_UNAVAILABLE: failed("Check that the worker's host can reach the address of the service."),
  RPC_DENIED: failed("Check the certificates and the tls options on both sides."),
  RPC_FAILED: failed("The error contains the service's response."),
  HTTP_STATUS: failed("The error contains the server's response."),
  HTTP_UNREACHABLE: failed("Check that the worker's host can reach the address."),
  HTTP_REFUSED_ADDRESS: failed(
    "If the task should call this address, add it to the task's allowPrivate.",
  ),
  HTTP_BODY_TOO_LARGE: failed(
    "Raise the task's responseBytesMax, or have the server return a reference.",
  ),
  HTTP_BAD_RESPONSE: failed("Fix the server, or the task's output schema."),
  COMMAND_FAILED: failed("Run etask tasks log ID to see the program's output."),
  COMMAND_NOT_FOUND: failed("Install the program on the worker or node, or use its full path."),
  COMMAND_NOT_EXECUTABLE: failed(
    "The program cannot be started: fix the cause named in the error.",
  ),
  COMMAND_BAD_OUTPUT: failed("The program's output does not match the task's result option."),
};

/** Message and hint for a wrong argument, in place of those of the error. */
export interface Usage {
  readonly message: string;
  readonly hint: string;
}

/**
 * Prints an error and returns its exit code.
 *
 * @param refused if an argument is wrong: message and hint to print instead
 */
export function reportFailure(
  error: unknown,
  output: Output,
  env: Readonly<Record<string, string | undefined>>,
  refused?: Usage,
): number {
  const code = isEtaskError(error) ? error.code : refused && "INVALID_OPTIONS";
  const remedy = refused ? usage(refused.hint) : remedyOf(error);
  const debugging = env.ETASK_DEBUG === "1";
  const hint = remedy?.hint ?? "Set ETASK_DEBUG=1 to see the stack trace.";
  output.error(refused?.message ?? messageOf(error), {
    code,
    hint,
    failure: code === "TASK_FAILED" ? failureIn(error, debugging) : undefined,
    stack: debugging ? stackOf(error) : undefined,
  });
  return remedy?.exit ?? EXIT.failed;
}

/**
 * Calls `act` for each id in turn, and continues after a failure. A wrong option ends the command,
 * because it is wrong for all ids.
 */
export async function actOnEach(
  cli: Cli,
  ids: readonly string[],
  act: (id: string) => Promise<void>,
): Promise<void> {
  for (const id of ids) {
    try {
      await act(id);
    } catch (error) {
      if (isEtaskError(error) && error.code === "INVALID_OPTIONS") throw error;
      cli.exitCode = Math.max(cli.exitCode, reportFailure(error, cli.output, cli.env));
    }
  }
}

/** Exit code and hint for an error of etask; `undefined` for all others. */
export function remedyOf(error: unknown): Remedy | undefined {
  if (error instanceof StoreMovedError) return away("Pass the new URL in --store or ETASK_STORE.");
  if (!isEtaskError(error)) return undefined;
  const [refusal] = error.code === "STORE_UNAVAILABLE" ? refusalFindings(error) : [];
  return refusal?.advice ? away(refusal.advice) : REMEDIES[error.code];
}

/** The handler's error inside a `TASK_FAILED` error, with its stack traces only if requested. */
function failureIn(error: unknown, withStack: boolean): unknown {
  const { failure } = error as { failure?: TaskFailure };
  if (failure === undefined || withStack) return failure;
  return withoutStack(failure);
}

function withoutStack({ stack: _stack, cause, errors, ...rest }: TaskFailure): TaskFailure {
  return {
    ...rest,
    ...(cause === undefined ? undefined : { cause: withoutStack(cause) }),
    ...(errors === undefined ? undefined : { errors: errors.map(withoutStack) }),
  };
}

function stackOf(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const cause = stackOf(error.cause);
  return cause === undefined ? error.stack : `${error.stack}\nCaused by: ${cause}`;
}
