/**
 * Reports that the database of a `ctx.transaction` is unreachable, or refuses etask's statements.
 * The step keeps waiting in that case, so without a report it would hang silently. Many workflows
 * may hit the same error, so a worker logs it at most once a minute for each type of task.
 */
import { publish } from "../../../base/events/events.ts";
import { causesOf } from "../../../base/values/causes.ts";
import { FinalError, failureOf, failureSummary } from "../../../task/failure.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import type { Step } from "../engine/step.ts";

const LOG_EVERY_MS = 60_000;

/** The last logged error by type of task, for each worker. Its `leaseLost` signal identifies it. */
const logged = new WeakMap<object, Map<string, { message: string; at: number }>>();

/** The step has committed, but its result is gone. Neither waiting nor a retry brings it back. */
export class ResultErased extends FinalError {}

/** Logs the refusal, and returns the summary that `etask tasks why` and findings show. */
export function reportRefusal(step: Step, refusal: unknown, tries: number): FailingStep {
  const { attempt, spec, runtime, leaseLost: lease = runtime } = step.engine.host;
  const error = failureSummary(failureOf(reasonIn(refusal)));
  const at = runtime.clock.now();
  const byType = logged.get(lease) ?? new Map();
  const last = byType.get(spec.name);
  if (last?.message !== error.message || at >= last.at + LOG_EVERY_MS) {
    logged.set(lease, byType.set(spec.name, { message: error.message, at }));
    const about = { id: attempt.id, name: spec.name, step: step.name };
    publish("etask:task:step-blocked", { ...about, failure: error });
  }
  return { tries, at, error, blocked: 1 };
}

/** The first error among the causes that gives a reason. Skips Drizzle's "Failed query…". */
export function reasonIn(error: unknown): unknown {
  const hasReason = (cause: object) => /^(?!Failed query)./s.test(Object(cause).message ?? "");
  return [...causesOf(error)].find(hasReason) ?? error;
}
