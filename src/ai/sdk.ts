/**
 * Imports the AI SDK (the package `ai`) for this folder. Also names the types of its model
 * providers, which it does not export, and has small helpers for its schemas and values.
 */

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

/**
 * Validates a value, and returns what the schema makes of it. Without a schema, returns the value
 * unchanged. Throws the schema's error for an invalid value.
 */
export async function validated(
  schema: ai.FlexibleSchema | undefined,
  value: unknown,
): Promise<unknown> {
  const result = schema && (await ai.asSchema(schema).validate?.(value));
  if (result?.success === false) throw result.error;
  return result ? result.value : value;
}

/**
 * Copies a value through JSON, as the SDK would send it: bytes become base64, and a BigInt becomes
 * a string of digits. If `convert` is given, each instance of a class is replaced by what `convert`
 * returns for it.
 */
export function jsonCopy<Value>(value: Value, convert?: (instance: object) => object): Value {
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key, each) {
    // `each` has already been through `toJSON`, which hides that it was a Buffer.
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
