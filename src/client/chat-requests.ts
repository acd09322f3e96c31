/**
 * Sends the browser's HTTP requests to the server's chat handler, with retries, and defines the
 * responses. A *turn* is the task that answers one user message. The browser reads turns from the
 * task feed, for which the responses contain a token.
 */

import type { ChatChunk } from "./chat-stream.ts";
import { waitOrAbort } from "./events.ts";
import type { NotFollowed } from "./feed-answers.ts";
import { FollowError } from "./feed-token.ts";

/** The id of a turn, and a feed token that permits reading all turns of its chat. */
export interface StartedTurn {
  readonly token: string;
  readonly id: string;
}

/** The response to the action `open`: the chat's current state on the server. */
export interface OpenedChat {
  readonly token: string;
  readonly messages: readonly { readonly id: string; readonly role: string }[];
  /** The chat's version, which a request that deletes messages must send back. */
  readonly version: string;
  /** Its newest turn. `answered` has a chunk for each approval and browser tool with an answer. */
  readonly turn?: {
    readonly id: string;
    readonly ended: boolean;
    readonly failed: boolean;
    readonly answered: readonly ChatChunk[];
  };
}

/** Headers, as `fetch` and `useChat` take them. */
export type ChatHeaders = Record<string, string> | Headers;

/** One request. With a `body`, it is a POST. */
export interface ChatRequest {
  readonly query: Record<string, string>;
  readonly body?: object;
  readonly headers?: readonly (ChatHeaders | undefined)[];
  readonly signal?: AbortSignal | undefined;
}

const TRIES_MAX = 6;
const RETRY_MS_FIRST = 250;
const RETRY_MS_MAX = 5_000;

/**
 * Sends a request to the chat handler, and returns its JSON response. All requests are safe to
 * repeat, so network errors and statuses from 502 up are retried, which outlasts a restart of the
 * server. With a `signal` the retries continue until it aborts, and otherwise for about 8 seconds.
 *
 * @throws FollowError when the server refuses.
 */
export async function askChat<Answer>(url: string, request: ChatRequest): Promise<Answer> {
  const { signal } = request;
  for (let tries = 1; ; tries += 1) {
    try {
      return await askOnce(url, request);
    } catch (error) {
      const isFinal = error instanceof FollowError && error.status < 502;
      if (isFinal || (signal ? signal.aborted : tries === TRIES_MAX)) throw error;
    }
    await waitOrAbort(Math.min(RETRY_MS_FIRST * 2 ** (tries - 1), RETRY_MS_MAX), signal);
  }
}

async function askOnce<Answer>(url: string, request: ChatRequest): Promise<Answer> {
  const { query, body, signal = null } = request;
  const headers = new Headers(body && { "content-type": "application/json" });
  for (const given of request.headers ?? []) {
    new Headers(given).forEach((value, name) => void headers.set(name, value));
  }
  const address = `${url}${url.includes("?") ? "&" : "?"}${new URLSearchParams(query)}`;
  const post = body && { method: "POST", body: JSON.stringify(body) };
  const response = await fetch(address, { headers, signal, ...post });
  // A proxy or a login check may respond with HTML.
  const isJson = response.headers.get("content-type")?.includes("json");
  const answer = isJson ? await response.json() : await response.body?.cancel();
  if (response.ok && isJson) return answer as Answer;
  const { message } = Object(answer) as Partial<NotFollowed>;
  throw new FollowError(
    response.status,
    message ?? `${url} did not answer as a chat handler does (status ${response.status}).`,
  );
}
