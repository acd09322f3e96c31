/** The assistant's message, in a form that is valid input for the next turn. */

import { chatChunks } from "../client/chat-stream.ts";
import type { StreamEvent, TaskContext } from "../index.ts";
import { ai, jsonCopy } from "./sdk.ts";
import { validParts } from "./valid-parts.ts";

type Part = ai.UIMessage["parts"][number];

/** Builds a message from its chunks, which may stop anywhere. */
export async function uiMessageOf(
  id: string,
  chunks: readonly ai.UIMessageChunk[],
): Promise<ai.UIMessage> {
  let parts: Part[] = [];
  // Unlike `readUIMessageStream`, this does not copy the message for each chunk.
  const stream = ai.createUIMessageStream({
    execute: ({ writer }) => {
      for (const chunk of chunks) writer.write(chunk);
    },
    onEnd: ({ responseMessage }) => {
      parts = validParts(responseMessage.parts, chunks);
    },
  });
  await stream.pipeTo(new WritableStream());
  return jsonCopy({ id, role: "assistant", parts });
}

/** The chunks of a message that readers of the task's stream have got. */
export async function shownChunks(
  ctx: TaskContext,
  stream: string,
  id: string,
): Promise<ai.UIMessageChunk[]> {
  const events: StreamEvent[] = [];
  for await (const event of ctx.app.tasks.stream(ctx.id, stream, { follow: false })) {
    events.push(event);
  }
  let current: unknown;
  return (chatChunks(events) as ai.UIMessageChunk[]).filter((chunk) => {
    if (chunk.type === "start") current = chunk.messageId;
    return current === id;
  });
}
