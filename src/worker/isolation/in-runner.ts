/**
 * Tells whether this code runs in a *runner*: a thread or process that a worker has started for the
 * handlers of isolated tasks.
 */

import { NotInRunnerError } from "./isolation-errors.ts";

/** Shared by all copies of the package. */
const MARKER = Symbol.for("etask.runner");

/** Marks this thread or process as a runner. */
export function markRunner(): void {
  Object.defineProperty(globalThis, MARKER, { value: true });
}

/**
 * Refuses to start a worker in a runner. Otherwise a module that starts a worker when it is loaded
 * would do so in each runner, whose worker would start runners, and so on.
 *
 * @throws NotInRunnerError (`NOT_IN_RUNNER`) in a runner.
 */
export function refuseInRunner(): void {
  if (!(MARKER in globalThis)) return;
  throw new NotInRunnerError(
    "A worker cannot be started in an isolated runner. The runner loads the module that defines " +
      "the task, so move the code that starts workers to another module.",
  );
}
