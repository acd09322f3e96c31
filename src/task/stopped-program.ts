/**
 * A task may run an external program, as `commandTask` does. If the task is cancelled or times out,
 * the program is told to stop, and may then finish its work or only clean up. So the attempt
 * records the program's *exit*, its exit code and last output, for a person to judge.
 *
 * An exit is represented as a failure named {@link STOPPED_PROGRAM}, and this file merges it into
 * the attempt's error. A *late* exit is one that became known only after the attempt had ended.
 */
import type { TaskFailure } from "./failure.ts";
import { factsIn } from "./failure-facts.ts";
import type { AttemptRecord, LateExit } from "./records/entry-records.ts";

/** The name of the error that describes such an exit. */
export const STOPPED_PROGRAM = "CommandStoppedError";

/** The exit of a stopped program among a failure and its causes. */
export function exitIn(failure: TaskFailure | undefined): TaskFailure | undefined {
  if (failure?.name !== STOPPED_PROGRAM) return failure && exitIn(failure.cause);
  return exitOf(failure);
}

/** Reduces a program's failure to an exit: its message, exit code and signal. */
export function exitOf({ message, exitCode, signal }: TaskFailure): TaskFailure {
  const facts = factsIn({ exitCode, signal });
  return { name: STOPPED_PROGRAM, message, code: "COMMAND_FAILED", ...facts };
}

/** Adds an exit to the error of an attempt: its fields, and its message as a further sentence. */
export function withExit(error: TaskFailure | undefined, exit: TaskFailure): TaskFailure {
  if (!error) return exit;
  const isAlreadyIncluded = error.message.includes(exit.message);
  // The message may end with a command, which must not run into the next sentence.
  const stop = /[^.!?]$/.test(error.message) ? "." : "";
  const message = isAlreadyIncluded ? error.message : `${error.message}${stop} ${exit.message}`;
  return { ...error, ...factsIn(exit), message };
}

/** Like {@link withExit}, for a late exit. `outcome` says how the attempt has ended. */
export function withLateExit(
  error: TaskFailure | undefined,
  outcome: string,
  late: TaskFailure,
): TaskFailure {
  // If a cancelled task has an error, that is from an earlier attempt, so it is left out.
  return withExit(outcome === "cancelled" ? undefined : error, exitIn(late) ?? exitOf(late));
}

/**
 * Adds a late exit to the record of its attempt. compat(data): normally it is merged into `error`.
 * If a codec has encrypted either of them, they cannot be merged, so the exit is stored beside it.
 */
export function attemptWithExit(record: AttemptRecord, lateExit: LateExit): AttemptRecord {
  if (record.error?.encoded || lateExit.error.encoded) return { ...record, lateExit };
  return { ...record, error: withLateExit(record.error, record.outcome, lateExit.error) };
}
