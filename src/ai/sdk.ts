/** The AI SDK, and the types of its providers, which it does not export by name. */

// Named imports would fail with a SyntaxError under an older `ai`.
import * as ai from "ai";
import { InvalidOptionsError } from "../base/errors.ts";
import { isPlain } from "../base/values/payload.ts";

export { ai };

/** A language model of the current specification. */
export type Model = ReturnType<typeof ai.wrapLanguageModel>;
/** What a model is called with. */
export type ModelParams = Parameters<Model["doStream"]>[0];
/** A part of a provider's stream. */
export type ModelPart =
  Awaited<ReturnType<Model["doStream"]>>["stream"] extends ReadableStream<infer Part>
    ? Part
    : never;
/** A part of the stream of `streamText`. */
export type SdkPart = ai.TextStreamPart<ai.ToolSet>;

/** The argument of `streamText`, for any tools. */
export type SdkCall = Parameters<typeof ai.streamText<ai.ToolSet>>[0];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the installed SDK is too old. */
export function requireSdk(): void {
  if ("toUIMessageChunk" in ai && "isStepCount" in ai) return;
  throw new InvalidOptionsError(
    "etask/ai needs version 7 of the package ai, but an older one is installed. " +
      "Run: npm install ai@7",
  );
}

/** The value as its schema, if it has one, returns it. */
export async function validated(
  schema: ai.FlexibleSchema | undefined,
  value: unknown,
): Promise<unknown> {
  const result = schema && (await ai.asSchema(schema).validate?.(value));
  if (result?.success === false) throw result.error;
  return result ? result.value : value;
}

/**
 * A copy as the SDK would send it, with bytes in base64. A BigInt becomes its digits. `convert`
 * gets each instance of a class, and returns the object whose fields are copied.
 */
export function jsonCopy<Value>(value: Value, convert?: (instance: object) => object): Value {
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key, each) {
    const given = this[key];
    if (typeof given === "bigint") return String(given);
    if (given instanceof Uint8Array) return Buffer.from(given).toString("base64");
    return convert && isInstance(each) ? convert(each) : each;
  });
  return json === undefined ? (undefined as Value) : JSON.parse(json);
}

function isInstance(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !isPlain(value);
}
