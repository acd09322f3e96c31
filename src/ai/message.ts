/** Builds the assistant's message that `runAgent` returns and saves, from the SDK's UI events. */

import { repairParts } from "./repair-message.ts";
import { ai, jsonCopy } from "./sdk.ts";

type Part = ai.UIMessage["parts"][number];

/**
 * Builds a message from its chunks. They may stop anywhere, as after a cancel, so `repairParts`
 * repairs or drops whatever a provider would refuse when the message is sent back as history.
 */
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
      parts = repairParts(responseMessage.parts, chunks);
      metadata = responseMessage.metadata;
    },
  });
  await stream.pipeTo(new WritableStream());
  return jsonCopy({ id, role: "assistant", metadata, parts });
}
