import { EtaskError } from "../../base/errors.ts";
import type { FailureHints } from "../../task/failure.ts";
import { withFacts } from "../../task/failure-facts.ts";

/** The program failed, or could not be started because the host lacks resources. */
export class CommandFailedError extends EtaskError implements FailureHints {
  readonly code = "COMMAND_FAILED";
  /** `undefined` if it was ended by a signal or did not start. */
  readonly exitCode: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
  /** The end of its standard error. */
  readonly stderr: string;
  /** True if `exitCodes` says so. */
  readonly final: boolean;

  constructor(
    message: string,
    facts: {
      readonly exitCode?: number | undefined;
      readonly signal?: NodeJS.Signals | undefined;
      readonly stderr?: string | undefined;
      readonly final?: boolean | undefined;
      readonly cause?: unknown;
    } = {},
  ) {
    super(message, { cause: facts.cause });
    this.exitCode = facts.exitCode;
    this.signal = facts.signal;
    this.stderr = facts.stderr ?? "";
    this.final = facts.final ?? false;
    withFacts(this, { exitCode: facts.exitCode, signal: facts.signal });
  }
}

/** The program or the working directory does not exist on the worker's host. */
export class CommandNotFoundError extends EtaskError implements FailureHints {
  readonly code = "COMMAND_NOT_FOUND";
  readonly final = true;
}

/** The program exists but cannot be started; the message says why. */
export class CommandNotExecutableError extends EtaskError implements FailureHints {
  readonly code = "COMMAND_NOT_EXECUTABLE";
  readonly final = true;
}

/** Whether an error says that the program is missing or cannot be executed. */
export function isUnstartable(error: unknown): error is Error {
  return error instanceof CommandNotFoundError || error instanceof CommandNotExecutableError;
}

/** The program succeeded, but its output does not have the format named by `result`. */
export class CommandBadOutputError extends EtaskError implements FailureHints {
  readonly code = "COMMAND_BAD_OUTPUT";
  readonly final = true;
}
