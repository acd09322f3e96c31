/** What callers need to retry and resolve tasks by hand; see `on-demand.ts`. */
export { endBackoffs, withStepsDue } from "./backoffs.ts";
export { readEndedRun } from "./ended-run.ts";
export { resolveTask } from "./resolve.ts";
export { parseRetryOptions, planAndRetry } from "./retry.ts";
export { retryMany } from "./retry-many.ts";
