/** Tells the calls of a handler from those of other code, because only a handler may pass NaN. */
import { type HandlerHere, handlers, isolatedTask } from "./attempts/attempt-here.ts";

const WITHOUT_ATTEMPT: HandlerHere = { attempt: undefined };

/** Calls a handler without a single attempt: of a batch, of an agent, or under test. */
export function asHandler<Out>(handler: () => Out): Out {
  return handlers.run(WITHOUT_ATTEMPT, handler);
}

/**
 * Whether a call may pass this NaN or Infinity. NaN is usually a slip, as in `Number("12,50")`. But
 * a handler may have got it as a result, and a refusal would undo its finished steps.
 */
export function admitsInCall(number: number): boolean {
  const isInHandler = handlers.getStore() !== undefined || isolatedTask.id !== undefined;
  return isInHandler || !Number.isNaN(number);
}
