/** The errors by which a processor steers its job. They are recognized as BullMQ does. */

/** The default message of that error. */
export const UNRECOVERABLE_ERROR = "bullmq:unrecoverable";
/** The default message of that error. */
export const DELAYED_ERROR = "bullmq:movedToDelayed";
/** The default message of that error. */
export const WAITING_ERROR = "bullmq:movedToWait";
/** The default message of that error. */
export const WAITING_CHILDREN_ERROR = "bullmq:movedToWaitingChildren";
/** The default message of that error. */
export const RATE_LIMIT_ERROR = "bullmq:rateLimitExceeded";

/** A subclass is shown under its own name, as in BullMQ. A bundler may rename our classes. */
function nameOf(created: { readonly name: string }, own: unknown, name: string): string {
  return created === own ? name : created.name;
}

/** Fails the job without a further attempt. */
export class UnrecoverableError extends Error {
  constructor(message: string = UNRECOVERABLE_ERROR) {
    super(message);
    this.name = nameOf(new.target, UnrecoverableError, "UnrecoverableError");
  }
}

/** Ends the processor after `job.moveToDelayed`, without using an attempt. */
export class DelayedError extends Error {
  constructor(message: string = DELAYED_ERROR) {
    super(message);
    this.name = nameOf(new.target, DelayedError, "DelayedError");
  }
}

/** Ends the processor after `job.moveToWait`, without using an attempt. */
export class WaitingError extends Error {
  constructor(message: string = WAITING_ERROR) {
    super(message);
    this.name = nameOf(new.target, WaitingError, "WaitingError");
  }
}

/** Belongs to flows, which are not supported. A job that throws it stalls. */
export class WaitingChildrenError extends Error {
  constructor(message: string = WAITING_CHILDREN_ERROR) {
    super(message);
    this.name = nameOf(new.target, WaitingChildrenError, "WaitingChildrenError");
  }
}

/** Returns the job to its queue after `queue.rateLimit`, unless it has a message of its own. */
export class RateLimitError extends Error {
  constructor(message: string = RATE_LIMIT_ERROR) {
    super(message);
    this.name = nameOf(new.target, RateLimitError, "RateLimitError");
  }
}

/** Only the message counts, because many libraries have a class `RateLimitError`. */
export function isRateLimit(error: Error): boolean {
  return error.message === RATE_LIMIT_ERROR;
}

/** Whether an error rules out a further attempt. */
export function isUnrecoverable(error: Error): boolean {
  return error instanceof UnrecoverableError || error.name === "UnrecoverableError";
}

/** Whether an error says that the processor has moved its job. */
export function claimsMove(error: Error): boolean {
  const kinds = Object.entries({ DelayedError, WaitingError, WaitingChildrenError });
  return kinds.some(([name, kind]) => error.name === name || error instanceof kind);
}

/** Makes an `Error` of whatever was thrown. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error) return thrown;
  const { message = thrown } = Object(thrown);
  return Object.assign(new Error(String(message)), typeof thrown === "object" ? thrown : {});
}
