/** The reasons for which a workflow may be paused (D1). */
import type { TaskFailure } from "../../src/task/failure.ts";
import { type Call, isWithin, isWork, type Recorded } from "./call.ts";
import type { Order } from "./order.ts";

/** This reason passes: a later replay waits longer. */
export const SLOW_QUERY = "a slow query";
/** This one lasts until an operator accepts the code. */
export const EARLY_RETURN = "a return after a query";

/** etask cannot tell this from a repeated name whose first use was removed. */
export const MOVED_STEP = "a moved step";

/** Why an error other than a divergence may pause a call. */
export function reasonToStop(call: Call, error: TaskFailure | undefined): string | undefined {
  if (error?.code !== "STEP_MISUSED") return "a throw";
  if (call.changedKind()) return "a changed kind";
  const hasMoved = [...call.requests].some(([name, { point }]) => {
    const recorded = call.history.get(name);
    return recorded && recorded.version !== call.version && !isWithin(point, recorded.point);
  });
  return hasMoved ? MOVED_STEP : undefined;
}

/** Why the code of a call may not fit the history. `waits` are the unrequested ones that count. */
export function reasonToDiverge(
  order: Order,
  call: Call,
  { waits, isUndoing }: { readonly waits: readonly Recorded[]; readonly isUndoing: boolean },
): string | undefined {
  const { undoable, succeeded, accepted } = order;
  const { end } = call;
  if (call.changedKind()) return "a changed kind";
  if (call.mayCatchUp(waits)) return SLOW_QUERY;
  const lacksUndo = [...undoable].some((name) => succeeded.has(name) && !call.requests.has(name));
  if (isUndoing && lacksUndo && call.unrecorded().length > 0) return "an undo";
  if (call.repeatsEffect()) return "new work";
  if (accepted.exist && call.unrequested().length + waits.length > 0)
    return call.isCutShort ? EARLY_RETURN : "a further change";
  const moves = [...call.unrecorded(), ...(end ? [end] : [])];
  if (moves.every(({ point }) => call.isBeyondUnrequested(point, waits))) return undefined;
  if (!isUndoing && mayEndAfterQuery(order, call, waits)) return undefined;
  if (call.isCutShort) return EARLY_RETURN;
  if (call.unrequested().length === 0) return "a wait";
  return end ? "a return" : "new work";
}

/** Whether a call only returns, and skips only what follows a query and a replay has passed. */
function mayEndAfterQuery({ passed }: Order, call: Call, waits: readonly Recorded[]): boolean {
  if (call.end?.by !== "return" || call.unrecorded().length > 0) return false;
  const mayBeSkipped = (step: Recorded) =>
    call.followsQuery(step) && (!isWork(step) || passed.isSurelyPassed(step.statement.name));
  return [...call.unrequested(), ...waits].every(mayBeSkipped);
}
