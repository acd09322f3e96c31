/**
 * Shortens a problem's message for the dashboard's overview. Such a message can mention one error
 * twice: as a summary in its prefix, such as `TypeError "x is undefined": `, and in full later on.
 * This file removes the repetition.
 */

import type { FindingInternals } from "../../diagnosis/finding.ts";
import { failureText, type TaskFailure } from "../../task/failure.ts";

/** Removes from a finding's message the parts of its error that its prefix has already named. */
export function withErrorOnce(message: string, quotes: FindingInternals["quotedError"]): string {
  if (!quotes?.prefix || !message.startsWith(quotes.prefix)) return message;
  const { prefix, error } = quotes;
  const fullErrorText = `: ${failureText(error)}`;
  const after = message.slice(prefix.length);
  if (!after.includes(fullErrorText)) return message;
  const rest = withoutNames(fullErrorText, error, prefix);
  // Find the quotation at the end of the prefix, which may be cut off with an ellipsis.
  const [quotation = "", start = ""] = / "(.*?)…?"(?=[^"]*$)/s.exec(prefix) ?? [];
  const end = [`: ${start}`, `: ${start}.`].find((each) => start && rest.endsWith(each));
  if (end) return prefix + after.replace(fullErrorText, () => rest.slice(0, -end.length));
  // The prefix has only the beginning of the error's message, so the whole message takes its place.
  const heading = rest.includes(start) ? prefix.replace(quotation, "") : prefix;
  return heading + after.replace(fullErrorText, () => rest);
}

/**
 * Removes the classes and codes that `prefix` already names, for the error and its causes. Those of
 * a `STEP_FAILED` error are always removed, because that error only wraps its cause.
 */
function withoutNames(text: string, { name, code, cause }: TaskFailure, prefix: string): string {
  const isWrapper = code === "STEP_FAILED";
  let rest = text;
  if (code && (isWrapper || prefix.includes(code))) rest = rest.replace(` (${code})`, "");
  if (isWrapper || prefix.includes(name)) {
    rest = rest === `: ${name}` ? "" : rest.replace(`: ${name}: `, ": ");
  }
  return cause ? withoutNames(rest, cause, prefix) : rest;
}
