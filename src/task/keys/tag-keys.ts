/**
 * Builds the keys of the tag index, which lists the tasks that have a tag. A top-level task is
 * listed at `tag/{tag}#{milliseconds}/{sequence}`, where the sequence is its ULID. Stores read only
 * in ascending order, so time and sequence are inverted to put the newest task first.
 *
 * `storedKey` encodes a tag so that it contains no `#`. So the keys of one tag never begin with the
 * prefix of another.
 */

import { PREFIX } from "./families.ts";
import { storedKey } from "./key-text.ts";

const STORED_LENGTH_MAX = 128;
const MS_MAX = 9_999_999_999_999;
/** The 32 digits of a ULID, in ascending order. */
const DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const ZERO = DIGITS.charCodeAt(0);
/** Maps the character code of each digit to that of its opposite: `0` to `Z`, `1` to `Y`, etc. */
const INVERTED: number[] = [];
for (let at = 0; at < 32; at += 1) INVERTED[DIGITS.charCodeAt(at)] = DIGITS.charCodeAt(31 - at);

/** `tag/{tag}#`, followed by a {@link tagPosition}: the top-level tasks with a tag. */
export function tagPrefix(tag: string): string {
  return `${PREFIX.tag}${storedKey("tag", tag, STORED_LENGTH_MAX)}#`;
}

/** `step-tag/{tag}#`, followed by `{id}#{sequence}`: steps with a tag that their parent lacks. */
export function stepTagPrefix(tag: string): string {
  return `${PREFIX["step-tag"]}${storedKey("tag", tag, STORED_LENGTH_MAX)}#`;
}

/** The end of a top-level task's key: `{milliseconds}/{sequence}`, both inverted. */
export function tagPosition(createdAt: number, sequence: string): string {
  const codes: number[] = [];
  for (let at = 0; at < sequence.length; at += 1)
    codes.push(INVERTED[sequence.charCodeAt(at)] ?? ZERO);
  const inverted = String.fromCharCode(...codes);
  return `${String(MS_MAX - Math.floor(createdAt)).padStart(13, "0")}/${inverted}`;
}

/** Whether it is a {@link tagPosition}. */
export function isTagPosition(text: unknown): boolean {
  return typeof text === "string" && /^\d{13}\/[0-9A-Z]{1,64}$/.test(text);
}
