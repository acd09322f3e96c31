import { type ErrorCode, isEtaskError } from "../base/errors.ts";
import type { TaskFailure } from "../index.ts";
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
  INVALID_OPTIONS: usage("etask help COMMAND shows what is allowed."),
  PACKAGE_BUNDLED: failed("docs/guides/bundlers.md shows the settings of each bundler."),
  INVALID_INPUT: usage("Correct the input; nothing was written."),
  NOT_JSON: usage("Correct the input; nothing was written."),
  PAYLOAD_TOO_LARGE: usage("Store large data elsewhere and pass a reference."),
  INVALID_COMMIT: failed("Raise the limit that the message names, or store large data elsewhere."),
  UNKNOWN_TASK: usage("Check the name, or the module given with --app."),
  TASK_UNBOUND: usage("The app module must export tasks, not call them while it is loaded."),
  TASK_DUPLICATE: usage("Rename one of the two tasks in the app module."),
  ID_TAKEN: usage("Use another id, or none; etask tasks get shows the task that has this one."),
  TASK_NOT_FOUND: failed("etask tasks list shows the existing tasks."),
  TASK_RUNNING: failed("Wait until it has ended; etask tasks watch shows when."),
  CHANGED_SINCE: failed("Check it again, then repeat the command with the new revision."),
  TASK_ENDED: failed("etask tasks retry runs it again."),
  TASK_NOT_ENDED: failed("Only a task that has ended can be retried."),
  TASK_NOT_UNIQUE: failed("Wait for the task that holds the key, or cancel it; then try again."),
  TASK_HAS_PARENT: failed("Use the task that it is a step of; etask tasks tree shows all steps."),
  TASK_FAILED: failed("etask tasks get shows the details."),
  FINAL_ERROR: failed("The handler marked the error as final, so the task is not retried."),
  STEP_FAILED: failed(
    "etask tasks tree shows the steps; etask tasks retry runs those that failed.",
  ),
  STEP_MISUSED: usage("docs/guides/workflows.md explains the rules for steps."),
  SCOPE_CLOSED: usage("docs/guides/workflows.md explains the rules for steps."),
  TASK_CANCELLED: failed("etask tasks get shows who cancelled it and why."),
  TASK_EXPIRED: failed("No worker started it in time."),
  ENQUEUE_CUT: failed("Continue after the inputs that were accepted."),
  ENQUEUE_PARTIAL: failed("Some tasks were accepted: repeat the call with the same ids."),
  WAIT_TIMEOUT: failed("The task continues; etask tasks get shows its progress."),
  ATTEMPT_STALE: failed("Another worker has the task now."),
  ATTEMPT_ABORTED: failed("The task returns to its queue."),
  OUTCOME_UNKNOWN: failed("Check what the task has done; etask tasks retry runs it again."),
  ATTEMPT_TIMEOUT: failed("The task timed out; etask tasks get shows its timeouts."),
  TASK_NOT_LOADABLE: usage("Export the task from the module that defines it."),
  RUNNER_DIED: failed("The thread or process of the attempt ended; etask tasks get shows how."),
  MEMORY_LIMIT: failed("Allow the task more memory, or let it use less."),
  NOT_IN_RUNNER: usage("Do not start workers in the module of an isolated task."),
  INVALID_SCHEDULE: usage("etask schedules preview shows when a schedule would run."),
  SCHEDULE_NOT_FOUND: failed("etask schedules list shows the existing schedules."),
  SCHEDULE_EXISTS: failed("Choose another name, or use --replace."),
  SCHEDULE_CONFLICT: failed("etask schedules get NAME shows which app owns it."),
  LIMIT_NOT_FOUND: failed("etask limits list shows the existing limits."),
  LIMIT_CONFLICT: failed('Rename one of the two limits by "across".'),
  RECORD_MALFORMED: failed("etask doctor lists damaged records."),
  SCHEMA_VERSION: away("Upgrade etask, or use another namespace or directory."),
  STORE_UNAVAILABLE: away("Check that the store runs and that --store or ETASK_STORE names it."),
  STORE_DENIED: away("Check user, password and certificates in the store URL."),
  STORE_FULL: away("Free space in the store, then try again."),
  STORE_NEARLY_FULL: away("etask doctor shows how full it is and what to do."),
  STORE_BUSY: away("The store does not keep up: try again later."),
  STORE_REFUSED: away("The message says why; a retry will not help."),
  STORE_CLOSED: failed("The command was interrupted."),
  STORE_URL: usage("The URL comes from --store, otherwise from ETASK_STORE."),
  HISTORY_LOST: failed("Read the current state: omit --after or --at, or choose a later time."),
  LEASE_LOST: failed("The store presumed this process dead: try again."),
  AGENT_GONE: failed("etask agents list shows the live agents."),
  AGENT_RESTARTED: failed("The task is retried if its retry policy allows it."),
  AGENT_NOT_BACK: failed("Check the agent's node; etask tasks retry runs the task again."),
  AGENT_ABSENT: failed("etask agents list shows the live agents with their labels."),
  AGENT_BUSY: failed("The agent has reached its maximum number of calls; try again later."),
  AGENT_METHOD_UNKNOWN: failed("etask agents list shows the methods of each agent."),
  AGENT_PROTOCOL: failed("Use one version of etask for workers and agents."),
  AGENT_NAME_TAKEN: failed("etask agents list shows which agent has the name; use a unique one."),
  RPC_UNAVAILABLE: failed("Check that the worker's host can reach the address of the service."),
  RPC_DENIED: failed("Check the certificates and the tls options of both sides."),
  RPC_FAILED: failed("The message contains the service's answer."),
  HTTP_STATUS: failed("The message contains the server's answer."),
  HTTP_UNREACHABLE: failed("Check that the worker's host can reach the address."),
  HTTP_REFUSED_ADDRESS: failed("Add it to the task's allowPrivate if the task may call it."),
  HTTP_BODY_TOO_LARGE: failed("Raise the task's responseBytesMax, or answer with a reference."),
  HTTP_BAD_RESPONSE: failed("Fix the server, or the task's output schema."),
  COMMAND_FAILED: failed("etask tasks log shows the program's output."),
  COMMAND_NOT_FOUND: failed("Install the program on the workers' hosts, or use its full path."),
  COMMAND_NOT_EXECUTABLE: failed("The message says why the program cannot be started."),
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
  const hint = remedy?.hint ?? "Set ETASK_DEBUG=1 to see where this comes from.";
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
  return isEtaskError(error) ? REMEDIES[error.code] : undefined;
}

/** The message of whatever was thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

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
