/**
 * Builds the error for a program that etask has stopped, as after a cancel or timeout. The error is
 * the abort signal's reason, and its `cause` tells how the program exited and what it printed last.
 */
import { basename } from "node:path";
import { AttemptAbortedError } from "../../task/failure.ts";
import { STOPPED_PROGRAM } from "../../task/stopped-program.ts";
import { CallAbortedError } from "../rpc/rpc-errors.ts";
import { CommandFailedError } from "./command-errors.ts";
import type { CommandOutput } from "./command-options.ts";
import type { ProcessEnd } from "./process-group.ts";
import { shownEnd } from "./redraws.ts";

/** Characters shown of each stream. Few, because a stored attempt keeps only 500 of a message. */
const OUTPUT_SHOWN_MAX = 100;

/** Says how a program has ended, as in "exited with code 1". */
export function exitText({ exitCode, signal }: ProcessEnd): string {
  return signal === undefined ? `exited with code ${exitCode}` : `was killed by ${signal}`;
}

/** Says how a program ended after it was told to stop. */
export function stoppedText(program: string, end: ProcessEnd): string {
  const doubt = end.exitCode === 0 ? ", so it may have finished" : "";
  return `${basename(program)} was told to stop and ${exitText(end)}${doubt}.`;
}

/** The reason for which a program was stopped, with its exit and last output as the cause. */
export function stoppedError(
  reason: unknown,
  program: string,
  end: ProcessEnd,
  output: Pick<CommandOutput, "stdout" | "stderr">,
): unknown {
  const stdout = shownEnd(output.stdout, OUTPUT_SHOWN_MAX);
  const stderr = shownEnd(output.stderr, OUTPUT_SHOWN_MAX);
  const sentences = [
    stoppedText(program, end),
    stdout && `End of stdout: ${JSON.stringify(stdout)}.`,
    stderr && `End of stderr: ${JSON.stringify(stderr)}.`,
  ];
  const cause = new CommandFailedError(sentences.filter(Boolean).join(" "), { ...end, stderr });
  // Other code recognizes this cause by its name.
  Object.defineProperty(cause, "name", { value: STOPPED_PROGRAM });
  const copy = copyOf(reason);
  return copy ? Object.defineProperty(copy, "cause", { value: cause }) : reason;
}

/** Copies an abort reason, so that a cause can be set: other programs may share the original. */
function copyOf(reason: unknown): Error | undefined {
  if (reason instanceof AttemptAbortedError) return new AttemptAbortedError(reason.reason);
  return reason instanceof CallAbortedError ? new CallAbortedError(reason.reason) : undefined;
}
