/** Parses the response headers by which a server says how long to wait before the next request. */

const RETRY_AFTER_MS_MAX = 86_400_000;
/**
 * Matches text that starts with a weekday or an ISO date, and has a time. This check is needed
 * because `Date.parse` finds a date in nearly any text.
 */
const DATE = /^([a-z]{3,9},? |\d{4}-\d\d-\d\dT).*\d\d:\d\d:\d\d/i;
const ZONE = /([a-z]|[+-]\d\d:?\d\d)$/i;
/** Matches text that starts with a number, as in `120` or `1.5s`, but not a date or a time. */
const NUMBER = /^\s*\+?\.?\d(?!\d*-)[^:]*$/;

/**
 * The wait that a response asks for, in milliseconds from `now`, from 0 to one day. `undefined` if
 * it names no valid one. As in the SDKs of OpenAI, Anthropic and Vercel, `retry-after-ms` comes
 * before `Retry-After` (seconds or a date), and text after a number is ignored.
 */
export function retryAfterMs(
  header: (name: string) => string | null | undefined,
  now: number,
): number | undefined {
  const text = header("retry-after")?.trim() ?? "";
  const readings = [numberIn(header("retry-after-ms")), numberIn(text) * 1_000, timeOf(text) - now];
  const ms = readings.find((each) => !Number.isNaN(each));
  return ms === undefined ? ms : Math.min(Math.max(0, Math.round(ms)), RETRY_AFTER_MS_MAX);
}

function numberIn(text: string | null | undefined): number {
  return text && NUMBER.test(text) ? Number.parseFloat(text) : Number.NaN;
}

/** HTTP dates are in GMT, but the `asctime` format does not say so. */
function timeOf(text: string): number {
  if (!DATE.test(text)) return Number.NaN;
  return Date.parse(ZONE.test(text) ? text : `${text} GMT`);
}
