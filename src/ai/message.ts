/** The assistant's message, in a form that is valid input for the next turn. */

import { ai, jsonCopy } from "./sdk.ts";

type Part = ai.UIMessage["parts"][number];

const NO_RESULT = "The turn ended before this tool call had a result.";

/** Builds a message from its chunks, which may stop anywhere. */
export async function uiMessageOf(
  id: string,
  chunks: readonly ai.UIMessageChunk[],
): Promise<ai.UIMessage> {
  let parts: Part[] = [];
  let metadata: unknown;
  // Unlike `readUIMessageStream`, this does not copy the message for each chunk.
  const stream = ai.createUIMessageStream({
    execute: ({ writer }) => {
      for (const chunk of chunks) writer.write(chunk);
    },
    onEnd: ({ responseMessage }) => {
      parts = responseMessage.parts.flatMap(settled);
      metadata = responseMessage.metadata;
    },
  });
  await stream.pipeTo(new WritableStream());
  return jsonCopy({ id, role: "assistant", metadata, parts });
}

/** Providers refuse a tool call without a result, and references to what they did not finish. */
function settled(part: Part): Part[] {
  if (part.type === "text" && part.state === "streaming") {
    return part.text ? [{ type: "text", text: part.text, state: "done" }] : [];
  }
  if (part.type === "reasoning" && part.state === "streaming") return [];
  if (!ai.isToolUIPart(part)) return [part];
  const isPreliminary = part.state === "output-available" && part.preliminary;
  if (part.state.startsWith("output-") && !isPreliminary) return [part];
  if (part.state === "input-streaming" || part.providerExecuted) return [];
  const dropped = { approval: undefined, output: undefined, preliminary: undefined };
  return [{ ...part, ...dropped, state: "output-error", errorText: NO_RESULT } as unknown as Part];
}
