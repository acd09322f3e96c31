import { InvalidOptionsError } from "../errors.ts";
import { replaceLargeNumbers } from "./large-numbers.ts";

/**
 * Refuses JSON from a user if parsing it would silently round a number. `json` must be valid JSON,
 * and `what` names it in the error.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the position of a number that
 *   `JSON.parse` would change, such as a 64-bit id.
 */
export function requireExactNumbers(what: string, json: string): void {
  // Used only to visit the numbers that are too large; the resulting text is not needed.
  replaceLargeNumbers(json, (digits, offset) => {
    // JavaScript prints this number with the same digits, so it is read back unchanged.
    if (String(Number(digits)) === digits) return digits;
    throw new InvalidOptionsError(
      `${what} has a number that would lose precision at ${lineAndColumn(json, offset)}: ` +
        `JavaScript cannot represent ${digits.slice(0, 40)} exactly. Pass it as a string: ` +
        `"${digits.slice(0, 40)}".`,
    );
  });
}

/** A position in a text, as in "line 2, column 7". */
export function lineAndColumn(text: string, offset: number): string {
  const lines = text.slice(0, offset).split("\n");
  return `line ${lines.length}, column ${(lines.at(-1)?.length ?? 0) + 1}`;
}
