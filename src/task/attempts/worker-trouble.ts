/** Errors are recognized by identity, because a handler that has run can throw the same codes. */
const troubles = new WeakSet<object>();

/** Marks the error with which a worker, through no fault of the task, could not begin its work. */
export function asWorkerTrouble<Thrown>(error: Thrown): Thrown {
  if (error instanceof Error) troubles.add(error);
  return error;
}

/** Whether {@link asWorkerTrouble} has marked this error. */
export function isWorkerTrouble(thrown: unknown): boolean {
  return troubles.has(thrown as object);
}
