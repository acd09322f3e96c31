/** The assistant's message, in a form that is valid input for the next turn. */

import { ai, jsonCopy } from "./sdk.ts";
import { validParts } from "./valid-parts.ts";

type Part = ai.UIMessage["parts"][number];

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
      parts = validParts(responseMessage.parts, chunks);
      metadata = responseMessage.metadata;
    },
  });
  await stream.pipeTo(new WritableStream());
  return jsonCopy({ id, role: "assistant", metadata, parts });
}
