/** The keys of the tag index. No stored tag contains `#`, so no tag's keys begin with another's. */

import { PREFIX } from "./families.ts";
import { storedKey } from "./key-text.ts";

const STORED_LENGTH_MAX = 128;
const MS_MAX = 9_999_999_999_999;
const DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const ZERO = DIGITS.charCodeAt(0);
/** By the character code of a digit, that of its opposite. */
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

/** `{milliseconds}/{sequence}`, both inverted, because stores only read in ascending order. */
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
