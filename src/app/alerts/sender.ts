/**
 * Delivers an alert through the user's `alerts.send` function, the alternative to a webhook. The
 * call has the same timeout as a webhook's request. It has failed if the function throws, or if it
 * returns a `Response` with an error status.
 */

import { within } from "../../base/async/within.ts";
import { messageOf } from "../../base/errors.ts";
import { readBeyond } from "../../base/text/body-chunks.ts";
import { shortened } from "../../base/text/printable.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { AlertPost, AlertSender } from "./alert-options.ts";
import { ALERT_ANSWER, type FailedPost, tryPost } from "./webhook.ts";

const REASON_LENGTH_MAX = 200;

/** Calls `send` once, and resolves to why that failed, if it did. Never rejects. */
export function sendWith(
  send: AlertSender,
  alert: AlertPost,
  clock: Clock,
): Promise<FailedPost | undefined> {
  // A zero-width space disarms mentions in chat services: `<at>` in Feishu's plain text, and
  // `<!here>` and `<@id>` in Slack's.
  const text = alert.text.replace(/<(?=at\b|[!@])/gi, "<\u200b");
  const post = async (signal: AbortSignal) => {
    // The array tells a function that returns nothing from an abort, when `within` is `undefined`.
    const sending = Promise.all([send({ ...alert, text }, { signal })]);
    const sent = await within(sending, { signals: [signal] });
    if (!sent) throw signal.reason;
    // `fetch` does not throw for an error status. So if the function returns the response of its
    // `fetch`, we check the status ourselves.
    const [answer] = sent;
    if (!(answer instanceof Response)) return undefined;
    const body = await within(readBodyStart(answer), { signals: [signal] }).catch(() => undefined);
    const header = (name: string) => answer.headers.get(name) ?? undefined;
    return { status: answer.status, header, body };
  };
  return tryPost(post, reasonOf, clock);
}

/** The error's message for the log, without URLs. */
function reasonOf(error: unknown): string {
  // The URL of a chat bot contains its secret token.
  const hide = (word: string) => (/:\/\/|\?\w+=/.test(word) ? "[URL]" : word);
  return shortened(messageOf(error).replace(/\S+/g, hide), REASON_LENGTH_MAX);
}

/** Reads the beginning of a response's body, and cancels the rest. */
async function readBodyStart({ body }: Response): Promise<Buffer | undefined> {
  if (!body) return undefined;
  const chunks = body[Symbol.asyncIterator]();
  try {
    return await readBeyond(chunks, ALERT_ANSWER.bytesMax);
  } finally {
    await chunks.return?.();
  }
}
