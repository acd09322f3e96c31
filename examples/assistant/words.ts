import type { TextStreamPart, ToolSet } from "ai";

/** The text of a model's `fullStream`. Unlike `textStream`, it throws if the answer breaks off. */
export async function* wordsOf<Tools extends ToolSet>(parts: AsyncIterable<TextStreamPart<Tools>>) {
  for await (const part of parts) {
    if (part.type === "text-delta") yield part.text;
    if (part.type === "error" || part.type === "tool-error") throw part.error;
    if (part.type === "abort") throw new Error("The call of the model was aborted.");
    if (part.type === "finish" && !["stop", "tool-calls"].includes(part.finishReason)) {
      throw new Error(`The model stopped early: ${part.finishReason}.`);
    }
  }
}
