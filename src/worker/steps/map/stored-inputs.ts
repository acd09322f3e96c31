/** Inputs that have no task yet, in pages: `mail/{id}#/{step}/{first}`. */
import { RecordMalformedError } from "../../../base/errors.ts";
import { decodeJson } from "../../../base/values/json.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import { WITH_STEPS } from "../../../task/records/form.ts";

const HEAD = WITH_STEPS.encode({ inputs: [] }).toString().slice(0, -2);

/** Encodes a page of inputs, each of which is already JSON text. */
export function encodeInputs(texts: readonly string[]): Buffer {
  return Buffer.from(`${HEAD}${texts.join(",")}]}`, "utf8");
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not such a record. */
export function decodeInputs(bytes: Uint8Array): readonly TakenInput[] {
  const { inputs } = Object(decodeJson(bytes));
  if (Array.isArray(inputs)) return inputs;
  throw new RecordMalformedError("The record is not a valid inputs record.");
}
