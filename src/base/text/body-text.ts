/**
 * Decodes the body of an HTTP request or response, by what it declares and without guesses. Node's
 * own decoder is not used, because some of its versions misread the € of Windows-1252.
 */
import {
  getBOMEncoding,
  legacyHookDecode,
  normalizeEncoding,
  TextDecoder,
} from "@exodus/bytes/encoding.js";
import { InvalidOptionsError } from "../errors.ts";
import { shown } from "../values/options.ts";
import { UnsupportedBodyError } from "./body.ts";

/** The `charset` parameter of a `Content-Type`. */
export const CHARSET: RegExp = /;\s*charset\s*=\s*["']?([^\s"';,]+)["']?/i;

/** The charset of a `Content-Type`, by default UTF-8. */
export function charsetOf(type: string): string {
  return CHARSET.exec(type)?.[1] ?? "utf-8";
}

/**
 * Decodes a body by its byte-order mark, or else by the charset of its `Content-Type`.
 *
 * @throws the errors of {@link textIn}.
 */
export function bodyText(body: Uint8Array, type: string): string {
  return textIn(getBOMEncoding(body) ?? charsetOf(type), body);
}

/** Like {@link bodyText}, but replaces invalid bytes with U+FFFD. */
export function lenientBodyText(body: Uint8Array, type: string): string {
  return legacyHookDecode(body, normalizeEncoding(charsetOf(type)) ?? "utf-8");
}

/**
 * Decodes bytes, without a byte-order mark. As in browsers, an unknown charset counts as UTF-8.
 *
 * @throws InvalidOptionsError for invalid bytes; UnsupportedBodyError if the charset is unknown.
 */
export function textIn(charset: string, bytes: Uint8Array): string {
  const encoding = normalizeEncoding(charset);
  try {
    return new TextDecoder(encoding ?? "utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    throw encoding === null
      ? new UnsupportedBodyError(`The body's charset ${shown(charset)} is unknown. Use UTF-8.`)
      : new InvalidOptionsError(`The body is not valid ${encoding.toUpperCase()}.`, { cause });
  }
}
