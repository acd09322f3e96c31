import { checkClientOptions } from "./events.ts";
import type { CancelledTask, NotFollowed } from "./feed-answers.ts";
import { currentToken, type FeedToken, FollowError } from "./feed-token.ts";

/** Options of {@link requestCancel}. */
export interface RequestCancelOptions {
  /** The task, if the token is for a tag. */
  readonly id?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Cancels a task, with a token that has `cancel: true`. It is safe to repeat.
 *
 * @throws FollowError when the server refuses.
 */
export async function requestCancel(
  url: string,
  token: FeedToken,
  options: RequestCancelOptions = {},
): Promise<CancelledTask> {
  if (typeof options !== "object") throw new TypeError("requestCancel takes the id as { id }.");
  checkClientOptions("requestCancel", options, ["id", "signal"]);
  const { id, signal = null } = options;
  const query = new URLSearchParams({ action: "cancel", ...(id !== undefined && { id }) });
  const headers = { authorization: `Bearer ${await currentToken(token)}` };
  const address = `${url}${url.includes("?") ? "&" : "?"}${query}`;
  const response = await fetch(address, { method: "POST", headers, signal });
  // A proxy may answer with a page.
  const isJson = response.headers.get("content-type")?.includes("json");
  const answer = isJson ? await response.json() : await response.body?.cancel();
  const { outcome, message } = Object(answer) as Partial<CancelledTask & NotFollowed>;
  if (response.ok && outcome) return { outcome };
  throw new FollowError(
    response.ok ? 502 : response.status,
    message ?? `${url} did not confirm the cancellation (status ${response.status}).`,
  );
}
