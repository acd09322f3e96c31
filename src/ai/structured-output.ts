/** Records what the call's `output` has parsed, so that a replay returns the same. */

import { recordValue, restoreValue, type ValueRecord } from "./parsed-value.ts";
import { ai, type ModelPart, type SdkCall } from "./sdk.ts";

/** The parsed output of a response, or the message of its error. */
export interface OutputRecord extends ValueRecord {
  readonly error?: string;
}

/** The SDK's kinds of output that have a schema. They need nothing but the text. */
const WITH_SCHEMA = ["object", "array", "choice"];

/** The record for a response, if it has such an output, and the value. */
export async function parseOutput(
  { output }: SdkCall,
  parts: readonly ModelPart[],
): Promise<{ record: OutputRecord; value?: unknown } | undefined> {
  const isLast = parts.some((it) => it.type === "finish" && it.finishReason.unified === "stop");
  if (!isLast || !output || !WITH_SCHEMA.includes(output.name)) return undefined;
  const text = parts.map((part) => (part.type === "text-delta" ? part.delta : "")).join("");
  try {
    const value = await output.parseCompleteOutput({ text }, {} as never);
    return { record: recordValue(value, text), value };
  } catch (error) {
    if (!ai.NoObjectGeneratedError.isInstance(error)) return undefined;
    return { record: { error: error.message } };
  }
}

/** The recorded output of the turn's last step. `parse` applies the current schema. */
export async function restoreOutput(
  record: OutputRecord,
  { text, response, usage, finishReason }: ai.StepResult<ai.ToolSet>,
  parse: () => PromiseLike<unknown>,
): Promise<unknown> {
  if (record.error !== undefined) {
    // If the schema still refuses the text, its error also has the cause.
    await parse();
    const message = record.error;
    throw new ai.NoObjectGeneratedError({ message, text, response, usage, finishReason });
  }
  const restored = await restoreValue(record, text, parse);
  if (restored) return restored.value;
  throw new Error(
    "The output schema of runAgent no longer returns the value that this workflow has recorded. " +
      "Restore the schema until the workflow has ended.",
  );
}
