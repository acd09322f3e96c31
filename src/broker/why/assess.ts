/**
 * The last stage of `app.tasks.why`: adds to each reason its subject (the queue, limit or node that
 * it is about) and its severity. Both are derived from the task and from the row of `RULES` for the
 * reason's code, which says when `etask doctor` reports such a reason.
 */
import type { TaskView } from "../../task/read/view.ts";
import type { RedactTask, WhyReason } from "./reason.ts";
import { isReportedSoon, needsAction, RULES } from "./rules.ts";
import type { ProblemSeverity, ProblemSubject } from "./statement.ts";

/**
 * Returns the reason with its subject and severity. `redact` redacts the task, so that the subject
 * names nothing that the reader may not see. A failure with `noAlert` gets no severity.
 */
export function assessed(
  reason: WhyReason,
  task: TaskView | undefined,
  redact: RedactTask,
): WhyReason {
  const redacted = task && redact(task);
  const subject = reason.subject ?? (redacted && subjectOf(reason, redacted));
  const isRoutine = task?.error?.noAlert && ["failed", "retry-later"].includes(reason.code);
  const severity = isRoutine ? undefined : severityOf(reason);
  return { ...reason, ...(subject && { subject }), ...(severity && { severity }) };
}

function subjectOf({ code, limit }: WhyReason, redacted: TaskView): ProblemSubject | undefined {
  if (limit) return { kind: "limit", name: limit.name };
  const rule = RULES[code];
  if (rule?.isOfQueue) return { kind: "queue", name: redacted.queue };
  const failedOn = code === "failed" || code === "retry-later" ? redacted.error?.node : undefined;
  const node = rule?.check === "agents" ? redacted.waitsForNode : failedOn;
  return typeof node === "string" ? { kind: "node", name: node } : undefined;
}

function severityOf(reason: WhyReason): ProblemSeverity | undefined {
  const { code } = reason;
  if (needsAction(reason) || code === "failed" || code === "outcome-unknown") return "high";
  return isReportedSoon(reason) ? "medium" : undefined;
}
