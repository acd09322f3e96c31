/**
 * Explains for `why` how a task has ended, and normally suggests a retry if it has failed.
 * `why-retry.ts` later checks whether that retry is safe. Work that was cancelled or has expired
 * was not meant to run any more, so it gets no retry.
 */
import { byWhom } from "../../base/text/by-whom.ts";
import { counted } from "../../base/text/counted.ts";
import { ageText } from "../../base/time/duration.ts";
import { isOutcomeUnknown } from "../../task/failure.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { currentState } from "../../task/records/current.ts";
import type { FailReason } from "../../task/records/entry-records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { isRefusedResult } from "../retry/done-work.ts";
import { CHANGES } from "./changes.ts";
import { withLostAttempts } from "./lost-attempts.ts";
import { because, type WhyReason, withDetails, withError } from "./reason.ts";

/** Completes "It failed because …" for each stored reason. */
const FAILED: Record<FailReason, string> = {
  error: "no attempts are left",
  "no-retry": "its error is not retryable",
  invalid: "its input is invalid",
  timeout: "its last attempt timed out",
  "total-timeout": "it exceeded its total timeout",
  "worker-lost": "its worker was lost each time",
};

const NOT_STOPPED = "Its handler had not stopped by then, and may have gone on working";

/** Texts that users wrote are taken only from the `redacted` task. */
export function whyEnded(
  now: number,
  { id, spec, state }: StoredTask,
  redacted: TaskView,
): WhyReason {
  const end = currentState(spec, state);
  const ago = `${ageText(now - end.at)} ago`;
  const show = `etask tasks get ${id}` as const;
  const hook = redacted.hook ? ` (its onFailed hook is task ${redacted.hook})` : "";
  switch (end.state) {
    case "succeeded":
      if (end.resolved)
        return because("succeeded", `It was resolved ${ago}${byWhom(redacted.resolved ?? {})}`);
      return withLostAttempts(
        because("succeeded", `It succeeded ${ago}, in attempt ${end.attempt}`),
        redacted,
      );
    case "cancelled": {
      const text = `It was cancelled ${ago}${byWhom(redacted.cancel ?? {})}`;
      const reason = because("cancelled", text, show);
      return end.cancel?.forced ? withDetails(reason, [NOT_STOPPED]) : reason;
    }
    case "expired":
      return because("expired", `It expired ${ago}: it was not started in time${hook}`, show);
    default: {
      if (spec.replace && end.error?.code === "REPLACED_TOO_LATE") {
        const text = `It failed ${ago}, before its handler was called`;
        return withError(because("failed", text, show), redacted.error);
      }
      const why = failedBecause(end);
      const text = `It failed ${ago} after ${counted(end.attempt, "attempt")}, because ${why}`;
      const remedy = isOutcomeUnknown(end.error) ? show : CHANGES.retryTask(id);
      const reason = withError(because("failed", text, remedy), redacted.error);
      return { ...reason, text: `${reason.text}${hook}` };
    }
  }
}

function failedBecause({ reason = "error", error }: StateRecord): string {
  if (error?.code === "OUTCOME_UNKNOWN") return "it was interrupted";
  if (isRefusedResult(error)) return "its handler ran, but its result was refused";
  // The error of a step is final for its workflow, even if the step has only run out of attempts.
  if (reason === "no-retry" && error?.code === "STEP_FAILED") return "a step has failed";
  if (reason !== "invalid" || error?.code === "INVALID_INPUT") return FAILED[reason];
  return error?.code === "RECORD_MALFORMED"
    ? "one of its records is damaged"
    : "its handler has passed on a value that cannot be stored";
}
