/**
 * Numbers that JSON can write but JavaScript cannot hold: integers beyond 2^53, such as 64-bit ids,
 * which `JSON.parse` silently rounds, and those that it reads as infinite.
 */

/** A quick test: text without a match contains no such number. */
const SUSPICIOUS = /[\d.]{16}|\d[eE]\+?\d{3}/;
/** An escape sequence, a quote or a number: enough to tell numbers from digits within strings. */
const TOKENS = /\\.|"|-?\d[\d.eE+-]*/gs;

/** Replaces each number in a valid JSON text that JavaScript cannot hold by what `by` returns. */
export function replaceLargeNumbers(
  json: string,
  by: (digits: string, offset: number) => string,
): string {
  if (!SUSPICIOUS.test(json)) return json;
  let inText = false;
  return json.replace(TOKENS, (token, offset: number) => {
    if (token === '"') inText = !inText;
    return inText || !isLarge(token) ? token : by(token, offset);
  });
}

function isLarge(token: string): boolean {
  const value = Number(token);
  if (/^-?\d+$/.test(token)) return !Number.isSafeInteger(value);
  const size = Math.abs(value);
  if (size <= Number.MAX_SAFE_INTEGER || size >= 1e21) return size === Number.POSITIVE_INFINITY;
  // What remains is beyond 2^53, and has an exponent or a fraction. It may be an id that would be
  // rounded, or a printed floating-point number, which is harmless. It counts as an id if it has no
  // more digits than the parsed value, and parsing changes them.
  const written = significantDigits(token);
  return written.length <= String(size).length && written !== significantDigits(String(size));
}

/** The digits without sign, point, exponent and outer zeros: `-1.250e20` gives `125`. */
function significantDigits(number: string): string {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0] ?? "";
}
