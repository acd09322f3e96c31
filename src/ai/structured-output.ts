/**
 * Records the structured output of `runAgent`: the value that the call's `output` option, such as
 * `Output.object({ schema })`, parses from the model's final response.
 *
 * `parseOutput` runs inside the workflow step of the model call, and its record is stored with the
 * response. `restoreOutput` rebuilds the value from that record. So a replay returns the same
 * value, or throws the same error, even if a deploy has changed the schema.
 */

import { recordValue, restoreValue, type ValueRecord } from "./parsed-value.ts";
import { ai, type ModelPart, type SdkCall } from "./sdk.ts";

/** The parsed output of a response, or the message of its error. */
export interface OutputRecord extends ValueRecord {
  readonly error?: string;
}

/** The AI SDK's kinds of output that have a schema. Their parsers need only the response's text. */
const WITH_SCHEMA = ["object", "array", "choice"];

/**
 * Parses the text of a response, whose stream events are `parts`. Returns the value and its record,
 * or only a record of the error if the text is invalid. Returns `undefined` if there is nothing to
 * record, as when the response is not the final one, or `output` has no schema.
 */
export async function parseOutput(
  { output }: SdkCall,
  parts: readonly ModelPart[],
): Promise<{ record: OutputRecord; value?: unknown } | undefined> {
  const isFinalResponse = parts.some(
    (each) => each.type === "finish" && each.finishReason.unified === "stop",
  );
  if (!isFinalResponse || !output || !WITH_SCHEMA.includes(output.name)) return undefined;
  const text = parts.map((part) => (part.type === "text-delta" ? part.delta : "")).join("");
  try {
    const value = await output.parseCompleteOutput({ text }, {} as never);
    return { record: recordValue(value, text), value };
  } catch (error) {
    if (!ai.NoObjectGeneratedError.isInstance(error)) return undefined;
    return { record: { error: error.message } };
  }
}

/**
 * Returns the recorded value, or throws the recorded error. `parse` applies the current schema,
 * which is needed to rebuild instances of classes.
 */
export async function restoreOutput(
  record: OutputRecord,
  { text, response, usage, finishReason }: ai.StepResult<ai.ToolSet>,
  parse: () => PromiseLike<unknown>,
): Promise<unknown> {
  if (record.error !== undefined) {
    // If the current schema still refuses the text, let it throw, because its error has the cause.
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
