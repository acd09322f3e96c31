/** Decides which steps the graph draws one after another, and which side by side. */
import type { TreeStep, TreeTask, TreeTry } from "../src/client/index.ts";

/** When a step was active. */
export interface Span {
  readonly from: number;
  /** Absent while it is active. */
  readonly to: number | undefined;
  /** If a manual retry of its workflow has continued it: when, the last time. */
  readonly resumed?: number | undefined;
  /** Undos run one at a time, although all are due at once. */
  readonly isUndo?: boolean;
}

/** The outcomes with which an attempt ends its task, unless another one is planned. */
const ENDS: readonly string[] = ["failed", "timeout", "cancelled"];

type Workflow = Pick<TreeTask, "tries" | "finishedAt">;
type TriedSpan = Span & Pick<TreeStep, "kind"> & { readonly tries: readonly TreeTry[] };

/** Sets `resumed` in the steps that have outlasted a run of their workflow. */
export function withResumed<Step extends TriedSpan>(steps: readonly Step[], of: Workflow): Step[] {
  const ends = endsOfRuns(of);
  return steps.map((step) => {
    const { kind, from, to = Infinity, tries } = step;
    const end = ends.findLast((each) => from <= each && each < to);
    if (end === undefined) return step;
    if (kind === "time" || kind === "signal") {
      // No record says when the handler came back to a wait, so it follows what has ended before.
      const before = steps.flatMap((other) => (other.to && other.to < to ? other.to : []));
      return { ...step, resumed: Math.max(end, ...before) };
    }
    const starts = tries.map(({ startedAt }) => Date.parse(startedAt));
    return { ...step, resumed: starts.find((start) => start > end) ?? end };
  });
}

/** The times at which a workflow had ended before a manual retry continued it. */
function endsOfRuns({ tries = [], finishedAt }: Workflow): number[] {
  return (finishedAt ? tries.slice(0, -1) : tries).flatMap(({ outcome, endedAt, retryAt }) =>
    endedAt && !retryAt && ENDS.includes(outcome) ? Date.parse(endedAt) : [],
  );
}

/** A step belongs to the last run in which it was active. */
function startOf({ resumed, from }: Span): number {
  return resumed ?? from;
}

/** Sorts steps for {@link stagesOf}. */
export function byStart<Step extends Span>(steps: readonly Step[]): readonly Step[] {
  return steps.toSorted((a, b) => startOf(a) - startOf(b));
}

/**
 * Arranges sorted steps: successive ones follow each other, and concurrent ones are put side by
 * side in lanes, each of which is again a sequence.
 */
export function stagesOf<Step extends Span>(steps: readonly Step[]): Step[][][] {
  const stages: Step[][][] = [];
  const lastsUntil = (step: Step | undefined) => step?.to ?? Number.POSITIVE_INFINITY;
  let until = Number.NEGATIVE_INFINITY;
  for (const step of steps) {
    const start = startOf(step);
    let stage = stages.at(-1);
    if (!stage || step.isUndo || start >= until) {
      stage = [];
      stages.push(stage);
      until = Number.NEGATIVE_INFINITY;
    }
    // Continues the lane whose last step has ended most recently.
    let lane: Step[] | undefined;
    for (const each of stage) {
      const end = lastsUntil(each.at(-1));
      if (end <= start && (!lane || end > lastsUntil(lane.at(-1)))) lane = each;
    }
    if (lane) lane.push(step);
    else stage.push([step]);
    until = Math.max(until, lastsUntil(step));
  }
  return stages;
}
