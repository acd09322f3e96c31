/**
 * Runs an attempt of an app that has middleware. `runStages` does the work of an attempt, from
 * reading the task to calling its handler. This file wraps it in the middleware, which needs the
 * handler's context beforehand, may add headers to it, and is told the outcome afterwards.
 */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { addedHeaders } from "../../task/define/headers.ts";
import {
  type AttemptReport,
  aroundAttempt,
  type Middleware,
  type MoreHeaders,
} from "../../task/define/middleware.ts";
import { AttemptContext } from "./attempt-context.ts";
import { startTimeLimits } from "./attempt-limits.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { readSpec } from "./attempt-spec.ts";
import { runStages, type StagesDeps } from "./attempt-stages.ts";
import { outcomeOfError } from "./thrown-outcome.ts";

/** Returns the attempt's outcome. Errors of the middleware become outcomes, too. */
export async function runStagesInMiddleware(
  run: AttemptRun,
  deps: StagesDeps & { readonly middleware: readonly Middleware[] },
): Promise<Outcome> {
  try {
    const context = new AttemptContext(run, await readSpec(run, deps), deps);
    // The time limits include the middleware.
    startTimeLimits(run, deps);
    const addHeaders = (headers: MoreHeaders) => {
      const { traceparent: _parent, tracestate: _state, ...untraced } = context.headers;
      const added = addedHeaders(headers);
      // A new `traceparent` replaces the producer's trace, so the old `tracestate` must go too.
      context.headers = { ...(added.traceparent ? untraced : context.headers), ...added };
      if (added.traceparent) run.attempt = { ...run.attempt, trace: added.traceparent };
    };
    const report = Promise.withResolvers<AttemptReport>();
    // This is called once the outcome is stored, which is after this function returns.
    run.reportToMiddleware = report.resolve;
    const stages = () => runStages(run, deps, context);
    return await aroundAttempt(deps.middleware, context, stages, report.promise, addHeaders);
  } catch (error) {
    return outcomeOfError(run, deps, error);
  }
}
