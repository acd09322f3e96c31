import { InvalidOptionsError } from "../errors.ts";
import { replaceLargeNumbers } from "./large-numbers.ts";

/**
 * Checks valid JSON that somebody typed or sent.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the position of a number that
 *   `JSON.parse` would change, such as a 64-bit id.
 */
export function requireExactNumbers(what: string, json: string): void {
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
