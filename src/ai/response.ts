/**
 * Processes a model's response in `runAgent`. The provider streams it as "parts": events such as
 * `text-delta` or `tool-call`. Inside the workflow step of the model call, each part is:
 *
 * 1. passed through the user's stream transforms (`transformed`),
 * 2. collected for the step's result (`Recording`),
 * 3. converted to a "chunk", the format for browsers, if it can be shown live (`liveChunkOf`).
 *
 * After the step, and in each replay, `streamOf` turns the recorded parts back into a stream for
 * the AI SDK.
 */

import { ai, jsonCopy, type ModelPart, type SdkCall, type SdkPart } from "./sdk.ts";

type Delta = Extract<ModelPart, { type: "text-delta" | "reasoning-delta" }>;

/**
 * The types of the chunks that are sent to browsers while the model is still answering. All other
 * chunks are sent only after the response has been recorded.
 */
export const LIVE: RegExp =
  /^(start-step|custom|source.*|(text|reasoning|tool-input)-(start|delta|end))$/;
const TEXT_OR_REASONING = /^(text|reasoning)-(start|delta|end)$/;
/** The types of the parts that a replay does not need. */
const UNRECORDED = ["raw", "ping", "tool-input-delta", "tool-input-end"];
const ID_LENGTH_MAX = 200;

function isDelta(part: { type: string }): part is Delta {
  return part.type === "text-delta" || part.type === "reasoning-delta";
}

/** The SDK calls the content of a delta `text`, where a provider calls it `delta`. */
function sdkPartOf(part: ModelPart): SdkPart {
  return (isDelta(part) ? { ...part, text: part.delta } : part) as SdkPart;
}

/** The chunk that shows a part live, if there is one. */
export function liveChunkOf(part: ModelPart, tools: ai.ToolSet): ai.UIMessageChunk | undefined {
  if (!LIVE.test(part.type)) return undefined;
  return ai.toUIMessageChunk(sdkPartOf(part), { tools, sendSources: true });
}

/**
 * Applies the user's `experimental_transform` to text and reasoning, before they are shown or
 * recorded. All other parts travel through the transforms wrapped as `raw` parts, and are unwrapped
 * afterwards.
 */
export async function* transformed(
  parts: ReadableStream<ModelPart>,
  { experimental_transform: transforms = [], tools = {} }: SdkCall,
): AsyncGenerator<ModelPart> {
  const list = [transforms].flat();
  if (list.length === 0) return yield* parts;
  let stopStream = () => {};
  let stream = parts.pipeThrough(
    new TransformStream<ModelPart, SdkPart>({
      start(controller) {
        // A transform may end the response early, which then needs a `finish` part.
        stopStream = () => {
          const finishReason = { unified: "stop", raw: undefined };
          const usage = { inputTokens: {}, outputTokens: {} };
          controller.enqueue({ type: "raw", rawValue: { type: "finish", finishReason, usage } });
          controller.terminate();
        };
      },
      transform: (part, controller) =>
        controller.enqueue(
          TEXT_OR_REASONING.test(part.type) ? sdkPartOf(part) : { type: "raw", rawValue: part },
        ),
    }),
  );
  for (const transform of list) stream = stream.pipeThrough(transform({ tools, stopStream }));
  for await (const part of stream) {
    if (part.type === "raw") yield part.rawValue as ModelPart;
    if (!TEXT_OR_REASONING.test(part.type)) continue;
    const { text, ...rest } = part as { text?: string };
    yield { ...rest, ...(text !== undefined && { delta: text }) } as ModelPart;
  }
}

/** Collects the parts of one response for storage. The deltas of each text are merged into one. */
export class Recording {
  readonly parts: ModelPart[] = [];
  /** By type and id: the recorded delta to which further deltas of that text are appended. */
  readonly #deltas = new Map<string, Delta>();
  /** For the tool calls whose input is still arriving: our unique ids, by the provider's id. */
  readonly #streamingCallIds = new Map<string, string[]>();
  readonly #usedIds: Set<string>;

  /** `usedIds` are the ids of the earlier tool calls in this call of `runAgent`. */
  constructor(usedIds: Iterable<string>) {
    this.#usedIds = new Set(usedIds);
  }

  /** Records a part. Returns it for display, with its tool call id made unique. */
  add(received: ModelPart): ModelPart {
    const part = this.#withUniqueId(received);
    const key = "id" in part ? `${part.type.split("-")[0]} ${part.id}` : "";
    const earlier = this.#deltas.get(key);
    if (isDelta(part) && earlier) {
      earlier.delta += part.delta;
      if (part.providerMetadata) earlier.providerMetadata = part.providerMetadata;
    } else if (!UNRECORDED.includes(part.type)) {
      const copy = jsonCopy(part.type === "response-metadata" ? withoutResponse(part) : part);
      this.parts.push(copy);
      if (isDelta(copy)) this.#deltas.set(key, copy);
      else this.#deltas.delete(key);
    }
    return part;
  }

  /**
   * Gives each tool call a unique id. The ids go into step names, but some providers repeat them. A
   * call that the provider executes itself keeps its id.
   */
  #withUniqueId(part: ModelPart): ModelPart {
    if ("providerExecuted" in part && part.providerExecuted) return part;
    if (part.type === "tool-input-start") {
      const id = this.#reserveId(part.id);
      this.#streamingCallIds.set(part.id, [...(this.#streamingCallIds.get(part.id) ?? []), id]);
      return { ...part, id };
    }
    if (part.type === "tool-input-delta") {
      return { ...part, id: this.#streamingCallIds.get(part.id)?.at(-1) ?? part.id };
    }
    if (part.type !== "tool-call") return part;
    const toolCallId =
      this.#streamingCallIds.get(part.toolCallId)?.shift() ?? this.#reserveId(part.toolCallId);
    return { ...part, toolCallId };
  }

  /** Reserves and returns `wanted`, or a generated id if `wanted` is empty, too long or taken. */
  #reserveId(wanted: string): string {
    let id = wanted;
    const isUsable = () => id && id.length <= ID_LENGTH_MAX && !this.#usedIds.has(id);
    for (let n = this.#usedIds.size; !isUsable(); n += 1) id = `call_etask_${n}`;
    this.#usedIds.add(id);
    return id;
  }
}

/** Drops the HTTP headers and body, which this part has if the model does not stream. */
function withoutResponse(part: Extract<ModelPart, { type: "response-metadata" }>): ModelPart {
  const { type, id, modelId, timestamp } = part;
  return { type, id, modelId, timestamp } as ModelPart;
}

/** The recorded parts as a provider's stream. */
export function streamOf(parts: readonly ModelPart[]): ReadableStream<ModelPart> {
  return new ReadableStream({
    start(controller) {
      for (const part of parts) controller.enqueue(revived(part));
      controller.close();
    },
  });
}

/** Restores the timestamp, which was stored as a string. */
function revived(part: ModelPart): ModelPart {
  if (part.type !== "response-metadata" || !part.timestamp) return part;
  return { ...part, timestamp: new Date(part.timestamp) };
}
