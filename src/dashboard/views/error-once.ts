import type { FindingFacts } from "../../diagnosis/finding.ts";
import { failureText, type TaskFailure } from "../../task/failure.ts";

/** Removes from a finding's message the parts of its error that its prefix has already named. */
export function withErrorOnce(message: string, quotes: FindingFacts["quotes"]): string {
  if (!quotes?.prefix || !message.startsWith(quotes.prefix)) return message;
  const { prefix, error } = quotes;
  const whole = `: ${failureText(error)}`;
  const after = message.slice(prefix.length);
  if (!after.includes(whole)) return message;
  const rest = withoutNames(whole, error, prefix);
  const [quoted = "", start = ""] = / "(.*?)…?"(?=[^"]*$)/s.exec(prefix) ?? [];
  const end = [`: ${start}`, `: ${start}.`].find((each) => start && rest.endsWith(each));
  if (end) return prefix + after.replace(whole, () => rest.slice(0, -end.length));
  // The prefix has only the beginning of the error's message, so the whole message takes its place.
  const heading = rest.includes(start) ? prefix.replace(quoted, "") : prefix;
  return heading + after.replace(whole, () => rest);
}

/** The error of a failed step only passes on its cause, so its class and code say nothing. */
function withoutNames(text: string, { name, code, cause }: TaskFailure, prefix: string): string {
  const isWrapper = code === "STEP_FAILED";
  let rest = text;
  if (code && (isWrapper || prefix.includes(code))) rest = rest.replace(` (${code})`, "");
  if (isWrapper || prefix.includes(name)) {
    rest = rest === `: ${name}` ? "" : rest.replace(`: ${name}: `, ": ");
  }
  return cause ? withoutNames(rest, cause, prefix) : rest;
}
