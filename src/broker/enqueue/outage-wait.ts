/**
 * Lets a handler's enqueue wait through an outage of its own store, as the record of a step does.
 * Otherwise a step would fail, and its workflow run the undos, although the worker's lease holds.
 *
 * Each try sends the same parts, so that their witnesses show whether a lost one was applied. The
 * first try is that of any other caller. Nothing waits for space: the handlers would hold the slots
 * in which the backlog has to run.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { isEtaskError } from "../../base/errors.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { givenUp, type Repeat } from "../../store/bounded-store.ts";
import { asUnknown } from "../../store/store-errors.ts";
import type { EnqueueCaller } from "../../task/attempts/attempt-here.ts";

/** Repeats a request until the store answers, `signal` aborts, or the caller is aborted or ends. */
export function throughOutage(
  caller: EnqueueCaller,
  runtime: Runtime,
  signal: AbortSignal | undefined,
): Repeat {
  const waitsAfter = (error: unknown) => {
    if (!isEtaskError(error) || error.code !== "STORE_UNAVAILABLE") return false;
    return !signal?.aborted && !caller.hasEnded && !caller.signal.aborted;
  };
  return async (request, error) => {
    if (!waitsAfter(error)) throw error;
    const ends = signal ? AbortSignal.any([caller.signal, signal]) : caller.signal;
    const again = async () => (waitsAfter(error) ? { value: await request() } : undefined);
    const answered = untilAnswered(again, runtime, ends, waitsAfter);
    const answer = await within(answered, { signals: [ends] });
    if (answer) return answer.value;
    // A try may still be under way.
    throw signal?.aborted ? givenUp(signal, "unknown") : asUnknown(error);
  };
}
