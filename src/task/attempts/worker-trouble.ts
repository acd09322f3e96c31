/**
 * Marks errors that are the worker's fault and not the task's, as when it cannot load the handler's
 * module. `worker/run/worker-trouble.ts` checks the marker when an attempt fails. The error objects
 * are remembered by identity, because a handler that did run can throw errors with the same codes.
 */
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
