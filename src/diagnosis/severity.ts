import type { ProblemSeverity, ProblemSubject } from "../broker/why/statement.ts";
import type { FindingCode } from "./codes.ts";

/** The codes whose severity does not follow from their level. */
const SEVERITIES: Partial<Record<FindingCode, ProblemSeverity>> = {
  "store-unavailable": "critical",
  "store-restored": "critical",
  "store-full": "critical",
  "store-read-only": "critical",
  "disk-full": "critical",
  "postgres-locked": "critical",
  "postgres-replica-silent": "critical",
  "etcd-no-leader": "critical",
  "etcd-alarm": "critical",
  "etcd-member-down": "high",
  "beat-silent": "high",
  "nodes-down": "high",
  "calls-held-back": "high",
  "agent-restarting": "high",
  "failures-on-node": "high",
  "failures-on-worker": "high",
  "failures-on-release": "high",
  "failures-not-kept": "high",
  failed: "high",
  "agents-outdated": "low",
  "definition-differs": "low",
  "etcd-setup": "low",
  "pause-forgotten": "low",
  "schedule-dropped": "low",
  "schedule-task-unknown": "low",
  "store-missing": "low",
};

/** How grave a problem is. Its level only says whether somebody has to act. */
export function findingSeverity(
  level: "warning" | "error",
  code: FindingCode,
  subject?: ProblemSubject,
): ProblemSeverity {
  if (code === "nodes-down" && (subject?.count ?? 1) > 1) return "critical";
  if (code === "postgres-connections" && level === "error") return "critical";
  return SEVERITIES[code] ?? (level === "error" ? "high" : "medium");
}
