/** An error's message, for the alerts of an app that has allowed it. */
import { withoutUrlPasswords } from "../../base/security/url-passwords.ts";
import { shortened } from "../../base/text/printable.ts";
import { insideSteps, type TaskFailure } from "../../task/failure.ts";

const QUOTE_LENGTH_MAX = 200;
/** Where chat services see a mention, a channel, a tag, a URL, a domain or a Markdown link. */
const ACTIVE = /[@#<](?=\S)|:(?=\/\/)|\.(?=\p{L}{2})|\](?=\()/gu;

/** The messages of an error and its causes, as text that mentions nobody and links nowhere. */
export function quoteOf(failure: TaskFailure): string {
  // compat(data): 0.7.0 stored messages with the passwords of their URLs.
  const text = withoutUrlPasswords(messageOf(insideSteps(failure)));
  return shortened(text.trim(), QUOTE_LENGTH_MAX).replace(ACTIVE, "$&\u200b");
}

/** The server is named only by the cause of "fetch failed", or the parts of an AggregateError. */
function messageOf({ message, errors = [], cause = errors[0] }: TaskFailure): string {
  const inner = cause ? messageOf(cause) : "";
  if (message.includes(inner)) return message;
  return message === "" ? inner : `${message}: ${inner}`;
}
