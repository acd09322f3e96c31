/** The errors by which a processor steers its job. They are recognized as BullMQ does. */

/** A subclass is shown under its own name, as in BullMQ. A bundler may rename our classes. */
function nameOf(created: { readonly name: string }, own: unknown, name: string): string {
  return created === own ? name : created.name;
}

/** Fails the job without a further attempt. */
export class UnrecoverableError extends Error {
  constructor(message = "bullmq:unrecoverable") {
    super(message);
    this.name = nameOf(new.target, UnrecoverableError, "UnrecoverableError");
  }
}

/** Ends the processor after `job.moveToDelayed`, without using an attempt. */
export class DelayedError extends Error {
  constructor(message = "bullmq:movedToDelayed") {
    super(message);
    this.name = nameOf(new.target, DelayedError, "DelayedError");
  }
}

/** Ends the processor after `job.moveToWait`, without using an attempt. */
export class WaitingError extends Error {
  constructor(message = "bullmq:movedToWait") {
    super(message);
    this.name = nameOf(new.target, WaitingError, "WaitingError");
  }
}

const RATE_LIMITED = "bullmq:rateLimitExceeded";

/** Returns the job to its queue after `queue.rateLimit`, unless it has a message of its own. */
export class RateLimitError extends Error {
  constructor(message: string = RATE_LIMITED) {
    super(message);
    this.name = nameOf(new.target, RateLimitError, "RateLimitError");
  }
}

/** Only the message counts, because many libraries have a class `RateLimitError`. */
export function isRateLimit(error: Error): boolean {
  return error.message === RATE_LIMITED;
}

/** Whether an error rules out a further attempt. */
export function isUnrecoverable(error: Error): boolean {
  return error instanceof UnrecoverableError || error.name === "UnrecoverableError";
}

/** Whether an error says that the processor has moved its job. */
export function claimsMove(error: Error): boolean {
  const isNamedSo = ["DelayedError", "WaitingError", "WaitingChildrenError"].includes(error.name);
  return isNamedSo || error instanceof DelayedError || error instanceof WaitingError;
}

/** Makes an `Error` of whatever was thrown. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error) return thrown;
  const { message = thrown } = Object(thrown);
  return Object.assign(new Error(String(message)), typeof thrown === "object" ? thrown : {});
}
