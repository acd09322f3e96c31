/**
 * Keeps a URL's path and query out of errors, which are logged and stored. For many webhooks, they
 * are the secret.
 */
import { unlessThrows } from "../../base/unless-throws.ts";

/** A request for error messages: its method and origin. */
export function describeRequest({ method, url }: { method: string; url: URL }): string {
  return `${method} ${url.origin}`;
}

/** Hides the path and query of `url` where a server quotes them, as in `Cannot POST /hook/KEY`. */
export function withoutPath(text: string, { pathname, search }: URL): string {
  // The query goes first, because it may contain the path.
  const withoutQuery = hide(text, "?", search.slice(1));
  return hide(withoutQuery, "/", pathname.slice(1).replace(/\/$/, ""));
}

/** What can be shown of a text that is no valid URL: its scheme and host, if it has them. */
export function beforePath(text: string): string {
  const [start = "", scheme = "", authority = ""] = /^([^/?#]*\/\/)?([^/?#]*)/.exec(text) ?? [];
  const host = authority.split("@").at(-1);
  return `${scheme}${host}${start === text ? "" : "/…"}`;
}

/** Hides `part` wherever it follows `mark`, unless it is only the beginning of a longer word. */
function hide(text: string, mark: string, part: string): string {
  let hidden = text;
  for (const spelling of spellingsOf(part)) {
    hidden = hidden.replaceAll(mark + spelling, (found, at: number, whole: string) =>
      /\w/.test(whole.charAt(at + found.length)) ? found : `${mark}…`,
    );
  }
  return hidden;
}

/** A part of a URL as it was sent and decoded, each also as JSON and HTML may escape it. */
function spellingsOf(part: string): string[] {
  if (part === "") return [];
  const decoded = unlessThrows(() => decodeURIComponent(part)) ?? part;
  return [part, decoded].flatMap((text) => [
    text,
    text.replaceAll("/", "\\/"),
    text.replaceAll("&", "&amp;"),
  ]);
}
