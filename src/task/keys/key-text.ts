/**
 * Encodes the keys that users give to limits, `unique` and similar options, so that they can be
 * part of a key in the store. A user's key can be any text, such as an e-mail address or a name
 * with spaces. compat(data): the stored form uses only the characters of a task id, so that older
 * versions accept it. There are three forms:
 *
 * - A text that is a valid id is stored unchanged.
 * - Any other text becomes `text:{base64url of the text}`.
 * - If that is too long, it becomes `text:{base64url of its beginning}:{digest of the
 *   whole}`. Such a key is shown to people as `{beginning}…#{digest}`.
 */
import { createHash } from "node:crypto";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { ID_LENGTH_MAX, isId } from "./names.ts";

/** Longest stored key of a limit; other keys can be as long as ids. */
export const LIMIT_KEY_LENGTH_MAX = 128;
/** Longest key that users can give. */
export const KEY_TEXT_LENGTH_MAX = 2_000;

const TEXT_PREFIX = "text:";
const DIGEST_LENGTH = 22;
/** Matches a shortened key as it is shown, and captures its beginning and its digest. */
const SHORTENED_KEY = new RegExp(`^(.+)…#([A-Za-z0-9_-]{${DIGEST_LENGTH}})$`, "su");

/** Whether users can give this as a key. */
export function isKeyText(given: unknown): given is string {
  return typeof given === "string" && given !== "" && given.length <= KEY_TEXT_LENGTH_MAX;
}

/**
 * Encodes a user's key in at most `lengthMax` characters. `option` names it in the error message.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it is not text, or too long.
 */
export function storedKey(
  option: string,
  given: unknown,
  lengthMax: number = ID_LENGTH_MAX,
): string {
  if (!isKeyText(given)) {
    throw new InvalidOptionsError(
      `${option} must be a string of 1 to ${KEY_TEXT_LENGTH_MAX} characters; got ${shown(given)}.` +
        (typeof given === "number" ? " Convert the number to a string." : ""),
    );
  }
  // An id that looks like an encoded key must be encoded too, or it would be decoded when shown.
  if (isId(given) && given.length <= lengthMax && keyText(given) === given) return given;
  // Accepts a long key in the form in which it is shown, so that it can be copied from a list.
  const [, beginning = "", digest] = SHORTENED_KEY.exec(given) ?? [];
  const copied = `${TEXT_PREFIX}${encode(beginning)}:${digest}`;
  if (digest !== undefined && copied.length <= lengthMax) return copied;
  const whole = `${TEXT_PREFIX}${encode(given)}`;
  if (whole.length <= lengthMax) return whole;
  // What fits beside the prefix, the colon and the digest. Base64 needs 4 characters for 3 bytes.
  const bytesMax = Math.floor(((lengthMax - TEXT_PREFIX.length - DIGEST_LENGTH - 1) * 3) / 4);
  const hash = createHash("sha256").update(given).digest("base64url").slice(0, DIGEST_LENGTH);
  return `${TEXT_PREFIX}${encode(firstBytes(given, bytesMax))}:${hash}`;
}

/** Decodes a stored key; a long one becomes its beginning and its digest. */
export function keyText(stored: string): string;
export function keyText(stored: string | undefined): string | undefined;
export function keyText(stored: string | undefined): string | undefined {
  if (!stored?.startsWith(TEXT_PREFIX)) return stored;
  const [text = "", digest] = stored.slice(TEXT_PREFIX.length).split(":");
  const beginning = Buffer.from(text, "base64url").toString();
  // An ordinary id that only begins with the prefix.
  if (text === "" || encode(beginning) !== text) return stored;
  return digest === undefined ? beginning : `${beginning}…#${digest}`;
}

/** The digest of the whole text in a stored key that was shortened. */
export function keyDigest(stored: string): string | undefined {
  return SHORTENED_KEY.exec(keyText(stored))?.[2];
}

function encode(text: string): string {
  return Buffer.from(text).toString("base64url");
}

/** The longest beginning of a text in at most `bytesMax` bytes, without splitting a character. */
function firstBytes(text: string, bytesMax: number): string {
  let [bytes, end] = [0, 0];
  for (const character of text) {
    bytes += Buffer.byteLength(character);
    if (bytes > bytesMax) break;
    end += character.length;
  }
  return text.slice(0, end);
}
