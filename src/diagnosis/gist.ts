/**
 * Summarizes a task's error without revealing user data, for alerts and for comparing errors.
 *
 * The summary has the error's class and codes, as in `TypeError (ECONNREFUSED)`. A class or code is
 * used only if it is "plain": it looks like one from a library rather than like user data. Safe
 * details, such as an HTTP status or an exit code, count as codes too.
 */

import { ERROR_CODES } from "../base/errors.ts";
import { shortened } from "../base/text/printable.ts";
import { type RedactedFailure, STEP_PATH } from "../broker/why/statement.ts";
import { failureText, type TaskFailure } from "../task/failure.ts";
import { type FailureFacts, factsIn } from "../task/failure-facts.ts";
import { isSafeClass, isSafeCode } from "../task/failure-kind.ts";
import { isExpiredCertificate } from "../task/nodes/nodes.ts";
import type { TaskView } from "../task/read/view.ts";
import { withoutPayloads } from "../task/read/without-payloads.ts";
import { systemErrorIn } from "./system-errors.ts";

const HTTP_STATUS = /(?:^|\b(?:returned|status|status code|HTTP):? )([45]\d\d)(?![\w.@-]\w)\b/;
/** A number before a unit or a lowercase noun, as in `450 EUR`, is no status. */
const LEADING_AMOUNT = /^\d+ (?!status|[A-Z][a-z]|[{<-])/;
const TLS_FAULTS =
  /does not use TLS|requires TLS|certificate required|self-signed certificate|ERR_TLS_[A-Z_]+/;
const PROGRAM_END = /^[^\s:]+ (?:exited with code (\d+)|was killed by (SIG[A-Z\d]+))[.:]/;
const QUOTED_MAX = 60;
const ETASK_CODES = new Set<string | undefined>(ERROR_CODES);

/** The class of an error and its codes, as in `TypeError (ECONNREFUSED)`. */
export function classAndCodes(failure: TaskFailure): string {
  const codes = codesOf(failure);
  return `${withoutUserData(failure).name}${codes.length > 0 ? ` (${codes.join(", ")})` : ""}`;
}

/** The plain codes of an error and its causes. */
export function codesOf(failure: TaskFailure): string[] {
  const outer = [plainCode(failure) ?? [], safeDetailsOf(failure)].flat();
  const inner = failure.cause ? codesOf(failure.cause) : [];
  // The number of a gRPC status adds nothing to the code that etask has given it.
  const isRedundant = (code: string) => failure.code?.startsWith("RPC_") && /^\d{1,2}$/.test(code);
  return [...new Set([...outer, ...inner.filter((code) => !isRedundant(code))])];
}

/**
 * A prefix for a message about tasks with this error, such as `Error (ENOSPC) on node n1: `; empty
 * if nothing is known. An error without codes is quoted by the start of its message.
 */
export function failurePrefix(failure: TaskFailure, node: string | undefined): string {
  const [start = ""] = codesOf(failure).length > 0 ? [] : failure.message.split(/\.?\n|\. |\.$/);
  const what = `${classAndCodes(failure)}${start && ` "${shortened(start, QUOTED_MAX)}"`}`;
  if (node !== undefined) return `${what} on node ${node}: `;
  return what === "Error" ? "" : `${what}: `;
}

/**
 * Removes a failure from a text if the `prefix` before that text already says all of it. After the
 * prefix `Error "boom": `, the text "It has failed once: Error: boom" loses its ": Error: boom".
 */
export function withoutRepeat(text: string, failure: TaskFailure, prefix: string): string {
  const { message } = failure;
  const codes = codesOf(failure);
  const isQuoted = prefix.includes(`"${message.replace(/\.$/, "")}"`);
  const isOnlyCodes = message === "" || message.split(", ").every((part) => codes.includes(part));
  // The prefix omits a code that is not plain.
  const hasUnlistedCode = failure.code !== plainCode(failure);
  const isRedundant =
    prefix.startsWith(classAndCodes(failure)) && (isQuoted || isOnlyCodes) && !hasUnlistedCode;
  return isRedundant ? text.replace(`: ${failureText(failure)}`, "") : text;
}

/** The node on which a task has last failed. */
export function nodeOf({ attempts, agent, error }: TaskView): string | undefined {
  return error?.node ?? attempts.findLast((each) => each.error)?.agent ?? agent ?? agentIn(error);
}

/**
 * Extracts the node from the message of an etask error that has no `node` field. Only the start of
 * the message is searched, because etask did not write the rest.
 */
function agentIn(failure: TaskFailure | undefined): string | undefined {
  if (!failure?.code || !ETASK_CODES.has(failure.code) || !/^(RPC|AGENT)_/.test(failure.code)) {
    return undefined;
  }
  return /^[^:.]*?\bagent ([\w.-]+) at \S+:\d/.exec(failure.message)?.[1];
}

/** Whether a code says only how a task has failed, as `FINAL_ERROR` does, and nothing about why. */
export function isGeneric(code: string): boolean {
  const isOfProgram = /^(exit code|killed by) /.test(code);
  return isOfProgram || (ETASK_CODES.has(code) && !code.startsWith("STORE_"));
}

/** Whether the error says that a node could not be called, or went away. */
export function isUnreached(failure: TaskFailure | undefined): boolean {
  return /^(RPC_(DENIED|UNAVAILABLE)|AGENT_(GONE|NOT_BACK|ABSENT))$/.test(failure?.code ?? "");
}

/** A task as an alert may describe it: without users' data, but with its nodes and error codes. */
export function forAlerts(task: TaskView): TaskView {
  const redacted = (error: TaskFailure | undefined) => error && withoutUserData(error);
  return {
    ...withoutPayloads(task),
    agent: task.agent ?? nodeOf(task),
    // The reason of a snooze is user data. It is emptied, not removed, because `why` names the
    // agent that a task waits for only if the reader may see `waitsFor`.
    waitsFor: task.asleep ? task.waitsFor : task.waitsFor && "",
    error: redacted(task.error),
    attempts: task.attempts.map((attempt) => ({ ...attempt, error: redacted(attempt.error) })),
  };
}

/** The name of the step whose failure this error passes on. */
export function failedStepIn({ step, code, message }: TaskFailure): string | undefined {
  if (step !== undefined) return step.replace(/\[\d+\]$/, "");
  return code === "STEP_FAILED"
    ? /^The step (.+?)(\[\d+\])? failed: /.exec(message)?.[1]
    : undefined;
}

/** The failed step, and the steps within it that failed it, from the outermost on. */
function failedStepPath(failure: TaskFailure): string[] {
  const step = failedStepIn(failure);
  const inner = failure.cause ? failedStepPath(failure.cause) : [];
  // Any other error only repeats the step of its cause.
  const addsStep = failure.code === "STEP_FAILED" || step !== inner[0];
  return step !== undefined && addsStep ? [step, ...inner] : inner;
}

function withoutUserData(failure: TaskFailure): RedactedFailure {
  const { name, cause } = failure;
  const code = plainCode(failure);
  const step = failedStepIn(failure);
  const steps = failedStepPath(failure);
  return {
    name: isSafeClass(name) ? name : "Error",
    message: [...(step ? [`step ${steps.join("/")}`] : []), ...safeDetailsOf(failure)].join(", "),
    ...(code && { code }),
    ...(step && { [STEP_PATH]: steps.join("/") }),
    ...factsIn({ ...programEndOf(failure), node: failure.node, step, status: failure.status }),
    ...(cause && { cause: withoutUserData(cause) }),
  };
}

function plainCode({ code = "" }: TaskFailure): string | undefined {
  return isSafeCode(code) ? code : undefined;
}

/**
 * How a program ended. compat(data): an older worker or agent says that only at the start of the
 * message.
 */
function programEndOf(failure: TaskFailure): FailureFacts {
  const { exitCode, signal, code, message } = failure;
  const isStated = exitCode !== undefined || signal !== undefined;
  if (isStated || code !== "COMMAND_FAILED") return factsIn({ exitCode, signal });
  const [, number, name] = PROGRAM_END.exec(message) ?? [];
  return factsIn({ exitCode: Number(number), signal: name });
}

/**
 * The safe details of an error: how a program ended, an HTTP or gRPC status, a system error or a
 * TLS fault. They are numbers or match fixed patterns, so they reveal nothing else of the message.
 */
function safeDetailsOf(failure: TaskFailure): string[] {
  const { message, code } = failure;
  const { exitCode, signal } = programEndOf(failure);
  const system = systemErrorIn(message);
  const status =
    failure.status?.toString() ?? HTTP_STATUS.exec(message.replace(LEADING_AMOUNT, "_"))?.[1];
  const ofRpc = code === "RPC_FAILED" ? /\breturned [A-Z_]{2,19}\b/.exec(message)?.[0] : undefined;
  const validity = /not yet valid/i.test(message) ? "is not yet valid" : "has expired";
  return [
    exitCode !== undefined && `exit code ${exitCode}`,
    signal !== undefined && `killed by ${signal}`,
    system !== code && system,
    status !== undefined && status !== code && `status ${status}`,
    ofRpc,
    code === "RPC_DENIED" && TLS_FAULTS.exec(message)?.[0],
    isExpiredCertificate(message) && `certificate ${validity}`,
  ].filter((detail) => typeof detail === "string");
}
