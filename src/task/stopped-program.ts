/**
 * How a program ended after it was told to stop. It may have finished its work or only cleaned up,
 * so its attempt records the exit code and the last output for a person to judge.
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

/** What an attempt keeps of a program's failure. */
export function exitOf({ message, exitCode, signal }: TaskFailure): TaskFailure {
  const facts = factsIn({ exitCode, signal });
  return { name: STOPPED_PROGRAM, message, code: "COMMAND_FAILED", ...facts };
}

/** The error of an attempt, with the exit of its program. */
export function withExit(error: TaskFailure | undefined, exit: TaskFailure): TaskFailure {
  if (!error) return exit;
  const isSaid = error.message.includes(exit.message);
  // The message may end with a command, which must not run into the next sentence.
  const stop = /[^.!?]$/.test(error.message) ? "." : "";
  const message = isSaid ? error.message : `${error.message}${stop} ${exit.message}`;
  return { ...error, ...factsIn(exit), message };
}

/** The same for an exit after the end of the attempt. */
export function withLateExit(
  error: TaskFailure | undefined,
  outcome: string,
  late: TaskFailure,
): TaskFailure {
  // The error of a cancelled task is that of an earlier attempt.
  return withExit(outcome === "cancelled" ? undefined : error, exitIn(late) ?? exitOf(late));
}

/**
 * Adds a late exit to the record of its attempt. compat(data): plain output is stored in `error`.
 * Encoded failures cannot be joined.
 */
export function attemptWithExit(record: AttemptRecord, lateExit: LateExit): AttemptRecord {
  if (record.error?.encoded || lateExit.error.encoded) return { ...record, lateExit };
  return { ...record, error: withLateExit(record.error, record.outcome, lateExit.error) };
}
