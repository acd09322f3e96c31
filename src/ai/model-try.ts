/** One try of a model call: streams the response to pages, and charges its tokens to budgets. */

import { systemClock } from "../base/time/clock.ts";
import type { StepContext } from "../index.ts";
import { FinalError } from "../task/failure.ts";
import { isRejection, modelFailure } from "./failures.ts";
import { liveChunkOf, Recording, transformed } from "./response.ts";
import type { Model, ModelParams, ModelPart } from "./sdk.ts";
import type { Turn } from "./turn.ts";

type Finish = Extract<ModelPart, { type: "finish" }>;

/** The model call that a step makes. */
export interface ModelCall {
  readonly model: Model;
  readonly params: ModelParams;
  readonly estimate: number;
}

/** Resolves to the parts of a whole response. Rejects with an error that may be stored. */
export async function tryModel(
  turn: Turn,
  { model, params, estimate }: ModelCall,
  step: StepContext,
): Promise<ModelPart[]> {
  const { abortSignal: caller, tools = {}, timeout } = turn.call;
  const { firstChunkMs, chunkMs } = typeof timeout === "object" ? timeout : {};
  const internal = new AbortController();
  const abortSignal = AbortSignal.any([step.signal, internal.signal, ...(caller ? [caller] : [])]);
  const abortAfter = (ms: number | undefined) => {
    const abort = () => internal.abort(new Error(`The model sent nothing for ${ms} ms.`));
    return ms === undefined ? undefined : systemClock.after(ms, abort);
  };
  const recording = new Recording(turn.toolCalls.keys());
  let state: "unsent" | "sent" | "served" = "unsent";
  let cancelTimer = abortAfter(firstChunkMs);
  let finish: Finish | undefined;
  let failure: { error: unknown } | undefined;
  try {
    abortSignal.throwIfAborted();
    const prompt = await turn.downloads.prompt(params, abortSignal);
    state = "sent";
    const { stream } = await turn.downloads.send(model, { ...params, prompt, abortSignal });
    state = "served";
    await turn.write({ type: "start-step" });
    for await (const given of transformed(stream, turn.call)) {
      const part = await turn.downloads.part(given, abortSignal);
      if (part.type.endsWith("-delta")) {
        cancelTimer?.();
        cancelTimer = abortAfter(chunkMs);
      }
      if (part.type === "finish") finish = part;
      // The usage may follow an error.
      if (part.type === "error") failure ??= part;
      else if (!failure) await turn.write(liveChunkOf(recording.add(part), tools));
      abortSignal.throwIfAborted();
    }
    if (failure) throw failure.error;
    if (!isWhole(finish)) throw new Error("The model's response ended before it was complete.");
    return recording.parts;
  } catch (error) {
    if (state === "unsent" || (state === "sent" && isRejection(error))) step.setCost(0);
    if (caller?.aborted) throw new FinalError("The abortSignal of runAgent was aborted.");
    throw await modelFailure(failure?.error ?? error, params, turn.options.pausesLimit ?? true);
  } finally {
    cancelTimer?.();
    internal.abort();
    if (finish) step.setCost(costOf(finish, estimate));
  }
}

/** Providers end a stream that was cut with a `finish` of their own, which has no reason. */
function isWhole(finish: Finish | undefined): boolean {
  const { unified = "error", raw } = finish?.finishReason ?? {};
  return unified !== "error" && unified !== "interrupted" && (unified !== "other" || Boolean(raw));
}

/** The tokens to charge. If a count is missing or 0, it is at least the estimate. */
function costOf(finish: Finish, estimate: number): number {
  const [input = 0, output = 0] = [finish.usage.inputTokens.total, finish.usage.outputTokens.total];
  const isReported = input > 0 && output > 0 && finish.finishReason.unified !== "interrupted";
  return isReported ? input + output : Math.max(estimate, input + output || 0);
}
