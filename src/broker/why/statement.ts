/**
 * The structured form of a problem, shared by the findings of `etask doctor` and the reasons of
 * `why`: a headline, a cause, details and a subject. Also turns an error into a one-line cause.
 */

import { ERROR_CODES } from "../../base/errors.ts";
import { shortened } from "../../base/text/printable.ts";
import { failureCode, failureText, insideSteps, type TaskFailure } from "../../task/failure.ts";

const CAUSE_LENGTH_MAX = 300;
const ETASK_ERROR_CODES = new Set<string | undefined>(ERROR_CODES);
const INTERRUPTED = "The work was interrupted after it had started";
/** Fixed causes for the errors whose messages name a task, and advise a command. */
const CAUSE_OF_CODE = new Map<string | undefined, string>([
  ["OUTCOME_UNKNOWN", INTERRUPTED],
  ["REPLACED_TOO_LATE", "The task that it replaces may have done its work"],
  ["UNDO_FAILED", "An undo has failed"],
]);

/** The property in which redaction for alerts keeps the path of the failed steps. */
export const STEP_PATH: unique symbol = Symbol("step path");

/** An error that may have been redacted for alerts. */
export type RedactedFailure = TaskFailure & { readonly [STEP_PATH]?: string };

/** What a problem is about. */
export interface ProblemSubject {
  /** `type` is a task type, and `label` stands for the nodes that have it. */
  readonly kind:
    | "task"
    | "type"
    | "queue"
    | "limit"
    | "schedule"
    | "worker"
    | "node"
    | "label"
    | "signal"
    | "store";
  /** Its name or id; absent if there are several, or if the reader may not see it. */
  readonly name?: string;
  /** How many tasks, nodes or workers are affected, if that is known. */
  readonly count?: number;
}

/**
 * `critical`: the store, the workers or several nodes are out. `high`: work fails or cannot start.
 * `medium`: work is delayed or at risk. `low`: something to tidy up.
 */
export type ProblemSeverity = "critical" | "high" | "medium" | "low";

/** The parts of a text. None ends with a period. */
export interface ProblemStatement {
  /** What is wrong, or what happens. */
  readonly headline: string;
  /** Why, if that is known. */
  readonly cause?: string;
  /** Further sentences. */
  readonly details?: readonly string[];
  readonly subject?: ProblemSubject;
}

/**
 * An error as a cause: that of the innermost step or undo, with its code, in one line however long
 * its message is.
 */
export function causeLine(error: RedactedFailure): string {
  const { code, cause } = error;
  if (code === "UNDO_FAILED" && cause) return causeLine(cause);
  if (code === "STEP_FAILED" && cause) {
    const path = error[STEP_PATH];
    return path ? `step ${path}: ${causeLine(insideSteps(cause))}` : causeLine(cause);
  }
  const fixed = CAUSE_OF_CODE.get(code);
  if (fixed) return fixed;
  const whole = error.message.trim();
  const line = code === "COMMAND_FAILED" ? lastOutputLine(whole) : whole.replace(/\s*\n\s*/g, " ");
  // The messages of etask's own errors say all that their classes and codes do.
  const isOwn = line !== "" && ETASK_ERROR_CODES.has(code);
  const message = shortened(isOwn ? withoutCommands(line) : line, CAUSE_LENGTH_MAX);
  const text = isOwn ? message : failureText({ ...error, message });
  // The code may be further down, as that of a "fetch failed" that the handler has wrapped.
  const innerCode = failureCode(error);
  const isNews = innerCode && !ETASK_ERROR_CODES.has(innerCode) && !text.includes(innerCode);
  return isNews ? `${text} (${innerCode})` : text;
}

/** A whole error. That of a failed undo loses its advice, which reasons and findings give too. */
export function errorText(error: TaskFailure): string {
  if (error.code !== "UNDO_FAILED") return failureText(error);
  return failureText({ ...error, message: withoutCommands(error.message) });
}

/** Omits the later sentences of a message that advise a command. */
function withoutCommands(message: string): string {
  const sentences = message.split(". ");
  return sentences.filter((each, index) => index === 0 || !each.includes(": etask ")).join(". ");
}

/** The last line of a program's output. Stack frames, and what follows them, do not count. */
function lastOutputLine(output: string): string {
  const [beforeFrames = ""] = output.split(/\n[ \t]+at /, 1);
  return beforeFrames.trim().split("\n").at(-1)?.trim() ?? "";
}

/** A statement as one text. */
export function statementText({ headline, cause, details = [] }: ProblemStatement): string {
  return [headline, ...(cause ? [cause] : []), ...details].join(". ");
}
