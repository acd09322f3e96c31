/**
 * Decodes text that users save.
 *
 * UTF-16, which PowerShell writes, and UTF-8 with a byte-order mark, which some editors write, are
 * accepted. Other encodings are refused, because they can only be guessed.
 */
import { isUtf8 } from "node:buffer";
import { InvalidOptionsError } from "../errors.ts";
import { encodingOf } from "./byte-order-mark.ts";

/**
 * Decodes text from a user, without its byte-order mark.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the position of bytes that are neither
 *   UTF-8 nor UTF-16.
 */
export function decodeText(what: string, bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    if (encoding === "utf-8") throw notUtf8(what, bytes);
    throw new InvalidOptionsError(
      `${what} begins as UTF-16, but is truncated or continues in another encoding. Save it as UTF-8.`,
      { cause },
    );
  }
}

/** Like {@link decodeText}, but replaces invalid bytes with U+FFFD, as npm does. */
export function decodeLeniently(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes);
}

function notUtf8(what: string, bytes: Uint8Array): InvalidOptionsError {
  let [line, start] = [1, 0];
  for (;;) {
    const end = bytes.indexOf(0x0a, start);
    const part = bytes.subarray(start, end === -1 ? undefined : end);
    if (end === -1 || !isUtf8(part)) {
      const column = new TextDecoder().decode(part).indexOf("\ufffd") + 1;
      return new InvalidOptionsError(
        `${what} must be UTF-8 or UTF-16; line ${line}, column ${column} is neither. ` +
          "Save it as UTF-8.",
      );
    }
    [line, start] = [line + 1, end + 1];
  }
}
