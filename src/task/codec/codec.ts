/** What a codec is, and what it demands of an app. */
import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { shown } from "../../base/values/options.ts";
import type { LayoutNeed } from "../records/meta.ts";
import type { MetaRecord, SpecRecord } from "../records/records.ts";

/** The task that a value belongs to. `decode` gets the same as `encode` did. */
export interface CodecContext {
  readonly name: string;
  readonly tags: readonly string[];
}

/** Turns the data of tasks into the bytes that are stored, and back. */
export interface Codec {
  /** May add up to 1 KiB. Without it, this process reads encoded data and writes plain data. */
  encode?(plain: Uint8Array, task: CodecContext): Uint8Array | Promise<Uint8Array>;
  /** Must throw if it lacks the key, or if the bytes were changed. */
  decode(encoded: Uint8Array, task: CodecContext): Uint8Array | Promise<Uint8Array>;
}

/** A value is encrypted, and this process cannot decode it. The message says why. */
export class DecodeFailedError extends EtaskError {
  readonly code = "DECODE_FAILED";
}

/**
 * The version of the store's layout that a codec requires. It locks out older releases, which would
 * pass the encoded value to a handler; compat(data).
 */
export const CODEC_LAYOUT: LayoutNeed = { feature: "the option codec", layout: 2 };

/** False if no app with a codec has opened the store: it would have removed the flag `unused`. */
export function mayHaveCodec({ schema, unused }: MetaRecord): boolean {
  return schema >= CODEC_LAYOUT.layout && !unused;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a codec, or absent. */
export function requireCodec(given: unknown): Codec | undefined {
  if (given === undefined) return undefined;
  const { encode, decode } = Object(given) as Partial<Codec>;
  const isCodec = typeof decode === "function" && ["function", "undefined"].includes(typeof encode);
  if (isCodec) return given as Codec;
  // A key may have been passed by mistake, and must not reach a log.
  const got = typeof given === "string" ? "a string" : shown(given);
  throw new InvalidOptionsError(
    `codec must have the functions encode and decode; got ${got}. For encryption, pass ` +
      'encrypt({ keys }) from "etask/codec".',
  );
}

/**
 * Keeps a process without the key from adding plain data to an encrypted task.
 *
 * @throws DecodeFailedError (`DECODE_FAILED`) if the spec could not be decoded when it was read.
 */
export function requireKey({ id, input }: SpecRecord, action: string): void {
  if (!isEnvelope(input)) return;
  throw new DecodeFailedError(
    `Task ${id} is encrypted, and this process cannot decode it, so it cannot ${action}. Use the ` +
      "app's codec with all its keys; give a command --app. Nothing was changed.",
  );
}
