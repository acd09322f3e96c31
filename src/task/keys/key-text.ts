/**
 * Converts keys given by users, such as an e-mail address or a name with spaces, to keys of the
 * store.
 *
 * A valid id is stored unchanged. compat(data): any other text is encoded in the characters of an
 * id, so that older versions accept it, and decoded where a key is shown. If that is too long, the
 * beginning of the text is kept, with a digest of the whole.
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
const CUT = new RegExp(`^(.+)…#([A-Za-z0-9_-]{${DIGEST_LENGTH}})$`, "su");

/** Whether users can give this as a key. */
export function isKeyText(given: unknown): given is string {
  return typeof given === "string" && given !== "" && given.length <= KEY_TEXT_LENGTH_MAX;
}

/**
 * A key as it is stored, in at most `lengthMax` characters.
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
  if (isId(given) && given.length <= lengthMax && keyText(given) === given) return given;
  // Accepts a long key in the form in which it is shown, so that it can be copied from a list.
  const [, beginning = "", digest] = CUT.exec(given) ?? [];
  const copied = `${TEXT_PREFIX}${encode(beginning)}:${digest}`;
  if (digest !== undefined && copied.length <= lengthMax) return copied;
  const whole = `${TEXT_PREFIX}${encode(given)}`;
  if (whole.length <= lengthMax) return whole;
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
  return CUT.exec(keyText(stored))?.[2];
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
