/**
 * Derives the condition of a node, and the advice for its operator. The routing of calls, findings,
 * `why`, the dashboard and `etask agents list` all use this, so they never contradict each other.
 */

/** What is known of a node. An optional flag that is absent counts as false. */
export interface NodeFlags {
  /** It has no live agent. */
  readonly isOff: boolean;
  /** Its agent is registered, but does not answer a worker. */
  readonly isUnreachable: boolean;
  readonly isDrained: boolean;
  /** It is in an announced reboot, and may still come back in time. */
  readonly isRebooting?: boolean;
  /** Calls fail there: far more often than elsewhere, or those of the task that is being routed. */
  readonly isFailing?: boolean;
  /** Its agent keeps restarting. */
  readonly isRestarting?: boolean;
  /** It has no free slot for the call in question. */
  readonly isFull?: boolean;
}

/** A node has the first condition in this list that applies. `down` means off or unreachable. */
export type NodeCondition = "rebooting" | "down" | "drained" | "failing" | "busy" | "ready";

/** How a node is, and what follows from that. */
export interface NodeVerdict {
  readonly condition: NodeCondition;
  /** It is off, and neither a drain nor a reboot explains that. */
  readonly isMissing: boolean;
  /** What to advise, if anything: drain a faulty node, or resume a drained one that is healthy. */
  readonly advice: "drainAgent" | "resumeAgent" | undefined;
}

/** Judges a node. */
export function judgeNode(signs: NodeFlags): NodeVerdict {
  const condition = conditionOf(signs);
  const isMissing = condition === "down" && signs.isOff && !signs.isDrained;
  return { condition, isMissing, advice: adviceFor(signs, condition) };
}

function conditionOf(signs: NodeFlags): NodeCondition {
  if (signs.isRebooting) return "rebooting";
  if (signs.isOff || signs.isUnreachable) return "down";
  if (signs.isDrained) return "drained";
  if (signs.isFailing) return "failing";
  return signs.isFull ? "busy" : "ready";
}

function adviceFor(signs: NodeFlags, condition: NodeCondition): NodeVerdict["advice"] {
  if (signs.isFailing || signs.isRestarting) return signs.isDrained ? undefined : "drainAgent";
  return condition === "drained" ? "resumeAgent" : undefined;
}
