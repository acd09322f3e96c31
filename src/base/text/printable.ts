/**
 * Characters that a terminal obeys instead of showing them: controls, line separators, and those
 * that reorder the rest of a line.
 */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\u202a-\u202e\u2066-\u2069]/gu;

/** Text on one line without control characters, so that user text cannot control a terminal. */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, (character) =>
    character === "\n" || character === "\t" ? " " : "\ufffd",
  );
}

/** The same value as a line of JSON, with escapes for the controls that JSON allows in text. */
export function printableJson(line: string): string {
  return line.replace(
    UNPRINTABLE,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Shortens a text to at most `lengthMax` characters. */
export function shortened(text: string, lengthMax: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 1)}…`;
}
