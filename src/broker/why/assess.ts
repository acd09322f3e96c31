/** The subject and severity of a reason, which follow from its code and its task. */
import type { TaskView } from "../../task/read/view.ts";
import type { See, WhyReason } from "./reason.ts";
import { GRACE_MS, RULES } from "./rules.ts";
import type { ProblemSeverity, ProblemSubject } from "./statement.ts";

/** Completes a reason about a task, as far as the reader may see that. */
export function assessed(reason: WhyReason, task: TaskView | undefined, see: See): WhyReason {
  const seen = task && see(task);
  const subject = reason.subject ?? (seen && subjectOf(reason, seen));
  const isRoutine = task?.error?.noAlert && ["failed", "retry-later"].includes(reason.code);
  const severity = isRoutine ? undefined : severityOf(reason);
  return { ...reason, ...(subject && { subject }), ...(severity && { severity }) };
}

function subjectOf({ code, limit }: WhyReason, seen: TaskView): ProblemSubject | undefined {
  if (limit) return { kind: "limit", name: limit.name };
  const rule = RULES[code];
  if (rule?.isOfQueue) return { kind: "queue", name: seen.queue };
  const failedOn = code === "failed" || code === "retry-later" ? seen.error?.node : undefined;
  const node = rule?.check === "agents" ? seen.waitsForNode : failedOn;
  return typeof node === "string" ? { kind: "node", name: node } : undefined;
}

function severityOf({ code, stalled }: WhyReason): ProblemSeverity | undefined {
  const rule = RULES[code];
  if (stalled || rule?.isError || code === "failed" || code === "outcome-unknown") return "high";
  // A reason whose rule allows more than the grace period is normal at first.
  return rule && rule.afterMs <= GRACE_MS ? "medium" : undefined;
}
