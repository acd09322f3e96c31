/**
 * Numbers that JSON can write but JavaScript cannot hold: integers beyond 2^53, such as 64-bit ids,
 * which `JSON.parse` silently rounds, and those that it reads as infinite.
 */

/** A quick test: text without a match contains no such number. */
const SUSPICIOUS = /[\d.]{16}|\d[eE]\+?\d{3}/;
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
  // An id with an exponent or with ".0". A double that was printed this way keeps its digits.
  const written = significantDigits(token);
  return written.length <= String(size).length && written !== significantDigits(String(size));
}

function significantDigits(number: string): string {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0] ?? "";
}
