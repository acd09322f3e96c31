/**
 * Calls a language model once, inside the workflow step of a model call in `runAgent`. If the call
 * fails, the step's retry policy decides whether this runs again.
 *
 * It downloads the prompt's files, sends the request, and reads the provider's stream. Each event
 * ("part") of the stream is collected for the step's result, and text and the like go to browsers
 * at once. At the end, `step.setCost` corrects the estimated tokens that the step was charged
 * against token budgets.
 */

import { systemClock } from "../base/time/clock.ts";
import type { StepContext } from "../index.ts";
import { FinalError } from "../task/failure.ts";
import { isRejection, modelFailure } from "./failures.ts";
import { liveChunkOf, Recording, transformed } from "./response.ts";
import type { Model, ModelParams, ModelPart } from "./sdk.ts";
import type { Turn } from "./turn.ts";

type Finish = Extract<ModelPart, { type: "finish" }>;

interface ModelCall {
  readonly model: Model;
  readonly params: ModelParams;
  /** The tokens that are charged until the provider reports its usage. */
  readonly estimate: number;
}

/** Resolves to the parts of a complete response. Rejects with an error that may be stored. */
export async function tryModel(
  turn: Turn,
  { model, params, estimate }: ModelCall,
  step: StepContext,
): Promise<ModelPart[]> {
  const { abortSignal: callerSignal, tools = {}, timeout } = turn.settings;
  const { firstChunkMs, chunkMs } = typeof timeout === "object" ? timeout : {};
  const ownAbort = new AbortController();
  const signals = [step.signal, ownAbort.signal];
  const abortSignal = AbortSignal.any(callerSignal ? [...signals, callerSignal] : signals);
  const abortAfter = (ms: number | undefined) => {
    const abort = () => ownAbort.abort(new Error(`The model sent nothing for ${ms} ms.`));
    return ms === undefined ? undefined : systemClock.after(ms, abort);
  };
  const recording = new Recording(turn.toolCalls.keys());
  // "sent": the request is on its way. "served": the provider has begun to respond.
  let state: "unsent" | "sent" | "served" = "unsent";
  let cancelTimer = abortAfter(firstChunkMs);
  let finish: Finish | undefined;
  let failure: { error: unknown } | undefined;
  try {
    abortSignal.throwIfAborted();
    const prompt = await turn.downloads.withDownloadedFiles(params, abortSignal);
    state = "sent";
    const { stream } = await turn.downloads.send(model, { ...params, prompt, abortSignal });
    state = "served";
    await turn.write({ type: "start-step" });
    for await (const received of transformed(stream, turn.settings)) {
      const part = await turn.downloads.withDownloadedContent(received, abortSignal);
      if (part.type.endsWith("-delta")) {
        cancelTimer?.();
        cancelTimer = abortAfter(chunkMs);
      }
      if (part.type === "finish") finish = part;
      // After an error the stream is still read to its end, because the usage may follow.
      if (part.type === "error") failure ??= part;
      else if (!failure) await turn.write(liveChunkOf(recording.add(part), tools));
      abortSignal.throwIfAborted();
    }
    if (failure) throw failure.error;
    if (!isComplete(finish)) throw new Error("The model's response ended before it was complete.");
    return recording.parts;
  } catch (error) {
    // A call that the provider never worked on costs nothing.
    if (state === "unsent" || (state === "sent" && isRejection(error))) step.setCost(0);
    if (callerSignal?.aborted) throw new FinalError("The abortSignal of runAgent was aborted.");
    throw await modelFailure(failure?.error ?? error, params, turn.options.pausesLimit ?? true);
  } finally {
    cancelTimer?.();
    ownAbort.abort();
    if (finish) step.setCost(costOf(finish, estimate));
  }
}

/**
 * Whether the response is complete. A `finish` part alone does not prove that: providers also
 * append one to a stream that was cut off, but then it has no reason.
 */
function isComplete(finish: Finish | undefined): boolean {
  const { unified = "error", raw } = finish?.finishReason ?? {};
  return unified !== "error" && unified !== "interrupted" && (unified !== "other" || Boolean(raw));
}

/**
 * The tokens to charge: those that the provider reports. If a count is missing or 0, or the
 * response was interrupted, at least the estimate is charged.
 */
function costOf(finish: Finish, estimate: number): number {
  const [input = 0, output = 0] = [finish.usage.inputTokens.total, finish.usage.outputTokens.total];
  const isReported = input > 0 && output > 0 && finish.finishReason.unified !== "interrupted";
  return isReported ? input + output : Math.max(estimate, input + output || 0);
}
