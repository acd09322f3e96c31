import { InvalidOptionsError } from "../errors.ts";
import { shown } from "./options.ts";

/** Plain digits, or groups of three with one kind of separator. A dot is never a separator. */
const PATTERN = /^(?:\d+|[1-9]\d{0,2}([,_'\s])\d{3}(?:\1\d{3})*)$/;
const DOTTED = /^[1-9]\d{0,2}(\.\d{3})+$/;

/**
 * Parses a whole number that somebody typed: `10000`, `10,000`, `10 000` or `10_000`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` for anything else, such as
 *   `10.000`, which is ten in one country and ten thousand in the next.
 */
export function wholeNumber(option: string, given: string): number {
  const text = given.trim();
  const digits = text.replace(/\D/g, "");
  if (PATTERN.test(text) && Number.isSafeInteger(Number(digits))) return Number(digits);
  const advice = DOTTED.test(text) ? ` A dot is ambiguous here: did you mean ${digits}?` : "";
  throw new InvalidOptionsError(`${option} must be a whole number; got ${shown(given)}.${advice}`);
}
