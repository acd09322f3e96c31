/**
 * Every stable error code. A code says what the reader can do about the error, not where it arose;
 * `docs/errors.md` explains each one, and a test compares the two lists.
 */
export const ERROR_CODES = [
  "INVALID_OPTIONS",
  "PACKAGE_BUNDLED",
  "PACKAGE_REPLACED",
  "INVALID_INPUT",
  "NOT_JSON",
  "PAYLOAD_TOO_LARGE",
  "INVALID_COMMIT",
  "UNKNOWN_TASK",
  "TASK_UNBOUND",
  "TASK_DUPLICATE",
  "ID_TAKEN",
  "TAG_MISMATCH",
  "TASK_NOT_FOUND",
  "TASK_RUNNING",
  "CHANGED_SINCE",
  "TASK_ENDED",
  "TASK_NOT_ENDED",
  "TASK_NOT_UNIQUE",
  "TASK_CANCELLING",
  "TASK_HAS_PARENT",
  "RETRY_REFUSED",
  "TASK_FAILED",
  "FINAL_ERROR",
  "STEP_FAILED",
  "STEP_MISUSED",
  "REPLAY_DIVERGED",
  "SCOPE_CLOSED",
  "UNDO_FAILED",
  "SIGNAL_REFUSED",
  "CALLBACK_CLOSED",
  "TASK_CANCELLED",
  "TASK_EXPIRED",
  "ENQUEUE_CUT",
  "ENQUEUE_PARTIAL",
  "EVENT_PARTIAL",
  "WAIT_TIMEOUT",
  "ATTEMPT_STALE",
  "ATTEMPT_ABORTED",
  "ATTEMPT_TIMEOUT",
  "OUTCOME_UNKNOWN",
  "REPLACED_TOO_LATE",
  "TASK_NOT_LOADABLE",
  "RUNNER_DIED",
  "MEMORY_LIMIT",
  "NOT_IN_RUNNER",
  "INVALID_SCHEDULE",
  "SCHEDULE_NOT_FOUND",
  "SCHEDULE_EXISTS",
  "SCHEDULE_CONFLICT",
  "LIMIT_NOT_FOUND",
  "LIMIT_CONFLICT",
  "RECORD_MALFORMED",
  "DECODE_FAILED",
  "SCHEMA_VERSION",
  "STORE_UNAVAILABLE",
  "STORE_DENIED",
  "STORE_FULL",
  "STORE_NEARLY_FULL",
  "STORE_BUSY",
  "STORE_REFUSED",
  "STORE_CLOSED",
  "STORE_URL",
  "HISTORY_LOST",
  "LEASE_LOST",
  "AGENT_GONE",
  "AGENT_RESTARTED",
  "AGENT_NOT_BACK",
  "AGENT_IN_USE",
  "AGENT_ABSENT",
  "AGENT_BUSY",
  "AGENT_METHOD_UNKNOWN",
  "AGENT_PROTOCOL",
  "AGENT_NAME_TAKEN",
  "RPC_UNAVAILABLE",
  "RPC_DENIED",
  "RPC_FAILED",
  "HTTP_STATUS",
  "HTTP_UNREACHABLE",
  "HTTP_REFUSED_ADDRESS",
  "HTTP_BODY_TOO_LARGE",
  "HTTP_BAD_RESPONSE",
  "COMMAND_FAILED",
  "COMMAND_NOT_FOUND",
  "COMMAND_NOT_EXECUTABLE",
  "COMMAND_BAD_OUTPUT",
] as const;

/** One of {@link ERROR_CODES}. */
export type ErrorCode = (typeof ERROR_CODES)[number];

/** Whether a failed write has reached the store: `"no"` is certain, `"unknown"` means maybe. */
export type Applied = "no" | "unknown";

/**
 * Base class of every error that etask throws.
 *
 * Branch on `code`: it is stable and works across copies of the package, which `instanceof` does
 * not.
 */
export abstract class EtaskError extends Error {
  abstract readonly code: ErrorCode;

  override get name(): string {
    return this.constructor.name;
  }

  /** @internal As on any other error, an assignment creates an own field. */
  override set name(value: string) {
    const field = { value, writable: true, enumerable: true, configurable: true };
    Object.defineProperty(this, "name", field);
  }
}

/** Whether etask threw the error, also if another copy of the package did. */
export function isEtaskError(error: unknown): error is EtaskError {
  const code = error instanceof Error ? (error as { code?: unknown }).code : undefined;
  return ERROR_CODES.some((known) => known === code);
}

/**
 * An option has a value that is not allowed.
 *
 * The message names the option, what was given, what is allowed and what to do.
 */
export class InvalidOptionsError extends EtaskError {
  readonly code = "INVALID_OPTIONS";
}

/** A wait timed out; what was waited for goes on. */
export class WaitTimeoutError extends EtaskError {
  readonly code = "WAIT_TIMEOUT";
}

/** A record in the store is damaged or not ours. It is reported and left as it is. */
export class RecordMalformedError extends EtaskError {
  readonly code = "RECORD_MALFORMED";
}

/** The message of whatever was thrown. */
export function messageOf(error: unknown): string {
  // Node reports a refusal by several addresses of a host without a message.
  if (error instanceof AggregateError && error.message === "") {
    return error.errors.map((each) => (each instanceof Error ? each.message : each)).join("; ");
  }
  return error instanceof Error ? error.message : String(error);
}
