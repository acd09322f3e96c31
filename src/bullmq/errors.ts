/** The errors by which a processor steers its job. They are recognized by name. */

/** Fails the job without a further attempt. */
export class UnrecoverableError extends Error {
  override name = "UnrecoverableError";

  constructor(message = "bullmq:unrecoverable") {
    super(message);
    // A subclass is shown under its own name, as in BullMQ.
    if (new.target !== UnrecoverableError) this.name = new.target.name;
  }
}

/** Ends the processor after `job.moveToDelayed`, without using an attempt. */
export class DelayedError extends Error {
  override name = "DelayedError";

  constructor(message = "bullmq:movedToDelayed") {
    super(message);
  }
}

/** Ends the processor after `job.moveToWait`, without using an attempt. */
export class WaitingError extends Error {
  override name = "WaitingError";

  constructor(message = "bullmq:movedToWait") {
    super(message);
  }
}

/** The message by which BullMQ recognizes a `RateLimitError`. */
export const RATE_LIMITED = "bullmq:rateLimitExceeded";

/** Returns the job to its queue after `queue.rateLimit`, without using an attempt. */
export class RateLimitError extends Error {
  override name = "RateLimitError";

  constructor(message: string = RATE_LIMITED) {
    super(message);
  }
}

/** Whether an error is of this class, or of BullMQ's own class of that name. */
export function isKind(error: Error, kind: new () => Error, name: string): boolean {
  return error.name === name || error instanceof kind;
}

/** Makes an `Error` of whatever was thrown. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error) return thrown;
  const { message = thrown } = Object(thrown);
  return Object.assign(new Error(String(message)), typeof thrown === "object" ? thrown : {});
}
