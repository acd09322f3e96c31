/**
 * Prepares the error message or the label of a task for an alert, if the app has `alerts.messages`.
 * Both may contain users' text, and the alert goes to a chat service. So passwords in URLs are
 * removed, the text is shortened, and mentions and links are disarmed.
 */

import { withoutUrlPasswords } from "../../base/security/url-passwords.ts";
import { shortened } from "../../base/text/printable.ts";
import { insideSteps, type TaskFailure } from "../../task/failure.ts";

/** What a post quotes for one alert. */
export interface Quotes {
  readonly message?: string | undefined;
  readonly label?: string | undefined;
}

const QUOTE_LENGTH_MAX = 200;
/**
 * The characters at which chat services see a mention, a channel, a tag, a URL, a domain or a
 * Markdown link. A zero-width space after the character prevents that.
 */
const CHAT_MARKUP = /[@#<](?=\S)|:(?=\/\/)|\.(?=\p{L}{2})|\](?=\()/gu;

/** The messages of an error and its causes, as text that mentions nobody and links nowhere. */
export function quoteOf(failure: TaskFailure): string {
  // compat(data): 0.7.0 stored messages with the passwords of their URLs.
  return quoteOfText(messageOf(insideSteps(failure)));
}

/** Any text of users, in the same way. */
export function quoteOfText(text: string): string {
  const short = shortened(withoutUrlPasswords(text).trim(), QUOTE_LENGTH_MAX);
  return short.replace(CHAT_MARKUP, "$&\u200b");
}

/**
 * Joins an error's message with those of its causes, unless it already contains them. The causes
 * matter: for "fetch failed" or an AggregateError, only the inner error names the server.
 */
function messageOf({ message, errors = [], cause = errors[0] }: TaskFailure): string {
  const inner = cause ? messageOf(cause) : "";
  if (message.includes(inner)) return message;
  return message === "" ? inner : `${message}: ${inner}`;
}
