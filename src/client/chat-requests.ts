/** What a page asks of the server's chat handler, and what it is told. */

import type { ChatChunk } from "./chat-stream.ts";
import { waitOrAbort } from "./events.ts";
import type { NotFollowed } from "./feed-answers.ts";
import { FollowError } from "./feed-token.ts";

/** A turn that a page may read, and a token of the feed for all turns of its chat. */
export interface StartedTurn {
  readonly token: string;
  readonly id: string;
}

/** A chat as it is now. */
export interface OpenedChat {
  readonly token: string;
  readonly messages: readonly { readonly id: string; readonly role: string }[];
  /** For a request that deletes messages. */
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
 * All requests are safe to repeat, so this outlasts a restart of the server. With a `signal` it
 * tries until that aborts, and otherwise for about 8 seconds.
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
  // A proxy or a login check may answer with a page.
  const isJson = response.headers.get("content-type")?.includes("json");
  const answer = isJson ? await response.json() : await response.body?.cancel();
  if (response.ok && isJson) return answer as Answer;
  const { message } = Object(answer) as Partial<NotFollowed>;
  throw new FollowError(
    response.status,
    message ?? `${url} did not answer as a chat handler does (status ${response.status}).`,
  );
}
