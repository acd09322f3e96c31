/** Hands alerts to the user's function. */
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
  // In Feishu's plain text, `<at>` mentions people; in Slack's, `<!here>` and `<@id>` do.
  const text = alert.text.replace(/<(?=at\b|[!@])/gi, "<\u200b");
  const post = async (signal: AbortSignal) => {
    const sending = Promise.all([send({ ...alert, text }, { signal })]);
    const sent = await within(sending, { signals: [signal] });
    if (!sent) throw signal.reason;
    // `fetch` does not throw for a refusal, so a function that returns its answer would hide one.
    const [answer] = sent;
    if (!(answer instanceof Response)) return undefined;
    const body = await within(startOf(answer), { signals: [signal] }).catch(() => undefined);
    const header = (name: string) => answer.headers.get(name) ?? undefined;
    return { status: answer.status, header, body };
  };
  return tryPost(post, reasonOf, clock);
}

function reasonOf(error: unknown): string {
  // The URL of a chat's bot is its password.
  const hide = (word: string) => (/:\/\/|\?\w+=/.test(word) ? "[URL]" : word);
  return shortened(messageOf(error).replace(/\S+/g, hide), REASON_LENGTH_MAX);
}

async function startOf({ body }: Response): Promise<Buffer | undefined> {
  if (!body) return undefined;
  const chunks = body[Symbol.asyncIterator]();
  try {
    return await readBeyond(chunks, ALERT_ANSWER.bytesMax);
  } finally {
    await chunks.return?.();
  }
}
