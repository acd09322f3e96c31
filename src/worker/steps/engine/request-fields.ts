/**
 * Computes the fields of a step's record that say where in the history the handler requested it:
 * - `askedAfter`: the position of the last event (such as a step's result) that it had received;
 * - `late`: 0 if the request followed that event, or the handler's start, directly. If the handler
 *   awaited something else in between, the milliseconds since its start;
 * - `after`: if I/O may have come in between, the revision of that event. With `ownRead`, the I/O
 *   was only etask's reading of a map's results;
 * - `handles`: the failed steps to which the handler was responding;
 * - `source`: the request came from the iterable that yields a map's inputs.
 */

import { generationOf } from "../../../task/records/current.ts";
import { latest, START } from "../../../task/steps/history-position.ts";
import type { StepFields } from "./journal.ts";
import type { Engine } from "./step.ts";

type RequestFields = Omit<StepFields, "kind">;

/** The fields for a request that the running code makes now. `earlier` is the step's record. */
export function requestFields(engine: Engine, earlier: StepFields | undefined): RequestFields {
  const { history, journal } = engine;
  const delay = delayFields(engine, earlier);
  // A late step keeps its position, whatever events this replay has delivered during the I/O.
  const keptPosition = delay.late ? earlier?.askedAfter : undefined;
  // If a deploy has removed the steps before this one, it still follows them.
  const isSameRun = generationOf(earlier) === journal.generation;
  const earliest = (isSameRun && earlier?.askedAfter) || START;
  return {
    ...delay,
    askedAfter: keptPosition ?? latest(history.last, earliest),
    ...(engine.currentTry?.isSource && { source: 1 }),
    began: history.began,
    ...(history.failuresInReaction.length > 0 && { handles: history.failuresInReaction }),
  };
}

function delayFields({ history, host, reads }: Engine, earlier?: StepFields): RequestFields {
  const { late: recordedMs, after, ownRead } = earlier ?? {};
  // A recorded delay is kept, because a replay may be quicker.
  if (recordedMs !== undefined) {
    if (recordedMs === 0 || after === undefined) return { late: recordedMs };
    return { late: recordedMs, after, ...(ownRead === 1 && { ownRead }) };
  }
  if (history.isReacting || host.isCalling) return { late: 0 };
  const late = Math.max(1, Math.ceil(host.runtime.clock.monotonic() - host.calledAt));
  if (host.isBeforeIo) return { late };
  return { late, after: after ?? history.revision, ...(reads.continuesReaction && { ownRead: 1 }) };
}
