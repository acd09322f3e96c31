/**
 * Describes a handler to the producer, so that trouble in its own store does not fail it:
 *
 * - Its enqueues wait through an outage (`broker/enqueue/outage-wait.ts`).
 * - A nearly full store accepts a few tasks for each step of a workflow, as it accepts children.
 *   Workers hold a workflow before its next step if space runs out. Nothing would hold a loop
 *   within one step, or a handler without steps.
 *
 * Unlike children, these tasks begin only below the mark for new work, so they must not keep the
 * store above it. Only where a refusal would run undos are they admitted as far as results are.
 */
import type { SpaceGauge } from "../../broker/space/space-gauge.ts";
import type { EnqueueCaller } from "../../task/attempts/attempt-here.ts";
import { owesUndo } from "../steps/engine/own-errors.ts";
import type { Workflow } from "../steps/engine/workflow.ts";

/** The most tasks that are admitted for one try of a step, or between two steps. */
const ADMITTED_MAX = 10;

/** What a caller needs of its attempt. */
interface CallingRun {
  readonly signal: AbortSignal;
  readonly isClosed: boolean;
  readonly workflow: Workflow | undefined;
}

/** How many tasks were admitted for a try, or for a workflow while it had this many steps. */
const admitted = new WeakMap<object, { readonly steps: number; readonly count: number }>();

/** The caller for the running code of this attempt: the try of a step, or else the handler. */
export function enqueueCallerOf(run: CallingRun, space: Pick<SpaceGauge, "claim">): EnqueueCaller {
  const { workflow } = run;
  const call = workflow?.currentTry;
  return {
    get signal() {
      return (call ?? run).signal;
    },
    get hasEnded() {
      return run.isClosed || call?.hasEnded === true;
    },
    admit(sizes) {
      if (!workflow || workflow.isClosed) return false;
      const steps = call ? 0 : workflow.steps.size;
      const before = admitted.get(call ?? workflow);
      const count = (before?.steps === steps ? before.count : 0) + sizes.length;
      if (count > ADMITTED_MAX) return false;
      // A task's entry in its queue may repeat its spec.
      const bytes = 2 * sizes.reduce((sum, size) => sum + size, 0);
      const mustNotFail = () => workflow.undos.phase !== undefined || owesUndo(workflow);
      const fits = space.claim("queue", bytes) || (mustNotFail() && space.claim("write", bytes));
      if (fits) admitted.set(call ?? workflow, { steps, count });
      return fits;
    },
  };
}
