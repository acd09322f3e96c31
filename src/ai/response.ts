/** A model's response: how it is shown live, recorded, and given to the SDK. */

import { ai, jsonCopy, type ModelPart, type SdkCall, type SdkPart } from "./sdk.ts";

type Delta = Extract<ModelPart, { type: "text-delta" | "reasoning-delta" }>;

/** The types of chunks that are written while the model answers; all others wait for its step. */
export const LIVE: RegExp =
  /^(start-step|custom|source.*|(text|reasoning|tool-input)-(start|delta|end))$/;
const WORDS = /^(text|reasoning)-(start|delta|end)$/;
const UNRECORDED = ["raw", "ping", "tool-input-delta", "tool-input-end"];
const ID_LENGTH_MAX = 200;

function isDelta(part: { type: string }): part is Delta {
  return part.type === "text-delta" || part.type === "reasoning-delta";
}

function sdkPartOf(part: ModelPart): SdkPart {
  return (isDelta(part) ? { ...part, text: part.delta } : part) as SdkPart;
}

/** The chunk that shows a part live, if there is one. */
export function liveChunkOf(part: ModelPart, tools: ai.ToolSet): ai.UIMessageChunk | undefined {
  if (!LIVE.test(part.type)) return undefined;
  return ai.toUIMessageChunk(sdkPartOf(part), { tools, sendSources: true });
}

/** Applies `experimental_transform` to text and reasoning, before anybody sees them. */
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
        stopStream = () => {
          const finishReason = { unified: "stop", raw: undefined };
          const usage = { inputTokens: {}, outputTokens: {} };
          controller.enqueue({ type: "raw", rawValue: { type: "finish", finishReason, usage } });
          controller.terminate();
        };
      },
      transform: (part, controller) =>
        controller.enqueue(
          WORDS.test(part.type) ? sdkPartOf(part) : { type: "raw", rawValue: part },
        ),
    }),
  );
  for (const transform of list) stream = stream.pipeThrough(transform({ tools, stopStream }));
  for await (const part of stream) {
    if (part.type === "raw") yield part.rawValue as ModelPart;
    if (!WORDS.test(part.type)) continue;
    const { text, ...rest } = part as { text?: string };
    yield { ...rest, ...(text !== undefined && { delta: text }) } as ModelPart;
  }
}

/** Collects the parts of one response, with one delta for each text. */
export class Recording {
  readonly parts: ModelPart[] = [];
  readonly #deltas = new Map<string, Delta>();
  /** By the provider's id: the ids of the tool calls whose input is arriving. */
  readonly #open = new Map<string, string[]>();
  readonly #ids: Set<string>;

  /** `usedIds` are those of the turn's earlier tool calls. */
  constructor(usedIds: Iterable<string>) {
    this.#ids = new Set(usedIds);
  }

  /** Adds a part, and returns it as readers must see it. */
  add(given: ModelPart): ModelPart {
    const part = this.#withUniqueId(given);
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

  /** Gives each tool call a unique id: ids name steps, but some providers repeat them. */
  #withUniqueId(part: ModelPart): ModelPart {
    if ("providerExecuted" in part && part.providerExecuted) return part;
    if (part.type === "tool-input-start") {
      const id = this.#unused(part.id);
      this.#open.set(part.id, [...(this.#open.get(part.id) ?? []), id]);
      return { ...part, id };
    }
    if (part.type === "tool-input-delta") {
      return { ...part, id: this.#open.get(part.id)?.at(-1) ?? part.id };
    }
    if (part.type !== "tool-call") return part;
    const toolCallId = this.#open.get(part.toolCallId)?.shift() ?? this.#unused(part.toolCallId);
    return { ...part, toolCallId };
  }

  #unused(wanted: string): string {
    let id = wanted;
    for (let n = this.#ids.size; !id || id.length > ID_LENGTH_MAX || this.#ids.has(id); n += 1) {
      id = `call_etask_${n}`;
    }
    this.#ids.add(id);
    return id;
  }
}

/** For a model that does not stream, this part comes with the response's headers and body. */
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

function revived(part: ModelPart): ModelPart {
  if (part.type === "response-metadata" && part.timestamp) {
    return { ...part, timestamp: new Date(part.timestamp) };
  }
  return part;
}
