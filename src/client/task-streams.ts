/**
 * Lets everything that a browser tab follows on a task feed share one connection. Over HTTP/1.1, a
 * browser opens at most six connections to a server, and the tab needs some for other requests.
 *
 * Each follower has a token. All tokens are sent in one `Authorization` header, separated by
 * spaces, and each server-sent event names its follower by the token's index. When a follower
 * joins, the connection is replaced by one with all tokens. Only if the tokens do not fit into one
 * header are they split over several connections.
 */
import { type Connect, followEvents } from "./events.ts";
import type { FollowedTask, FollowedTasks, NotFollowed } from "./feed-answers.ts";
import type { StreamFrame } from "./followed-stream.ts";

/** Somebody who follows a task, a list or a stream. */
export interface Follower {
  /**
   * The token, followed by a dot and a query if the follower has parameters. It is read again for
   * each connection, because the query contains a stream's latest cursor.
   */
  readonly token: string;
  readonly onUpdate: (value: FollowedTask | FollowedTasks | StreamFrame) => void;
  /** Called when it cannot be followed, or not any more. The follower is then removed. */
  readonly refused: (refusal: NotFollowed) => void;
  /** Called when the connection is lost. A new one is opened automatically. */
  readonly lost: (why: Error) => void;
}

/** An event on a shared connection. `of` is the index of the follower's token in the header. */
interface FeedEvent {
  readonly of: number;
  readonly task?: FollowedTask;
  readonly list?: FollowedTasks;
  readonly stream?: StreamFrame;
  readonly refused?: NotFollowed;
}

/** The maximum length of the tokens in one header, because proxies accept up to 8 KiB. */
const TOKENS_LENGTH_MAX = 6_000;
/** The most connections that a browser tab keeps open. It polls for further groups of tokens. */
const OPEN_CONNECTIONS_MAX = 2;

class Refused extends Error {
  readonly refusal: NotFollowed;

  constructor(refusal: NotFollowed) {
    super(refusal.message);
    this.refusal = refusal;
  }
}

/** The followers of one address. */
class TaskStreams {
  readonly #url: string;
  /** Each follower's last value as JSON. A new connection repeats that value, which is dropped. */
  readonly #followers = new Map<Follower, string>();
  #stop = new AbortController();
  #isJoining = false;

  constructor(url: string) {
    this.#url = url;
  }

  /** Adds a follower, and reconnects in a microtask so that simultaneous joins reconnect once. */
  join(follower: Follower): void {
    this.#followers.set(follower, "");
    if (this.#isJoining) return;
    this.#isJoining = true;
    queueMicrotask(() => {
      this.#isJoining = false;
      this.#connect();
    });
  }

  /** Removes a follower. The connections are closed when the last one has left. */
  leave(follower: Follower): void {
    if (!this.#followers.delete(follower) || this.#followers.size > 0) return;
    this.#stop.abort();
    streams.delete(this.#url);
  }

  /** Replaces all connections, with one for each group of tokens that fits into a header. */
  #connect(): void {
    this.#stop.abort();
    this.#stop = new AbortController();
    const groups: Follower[][] = [];
    let length = 0;
    for (const follower of this.#followers.keys()) {
      length += follower.token.length + 1;
      const last = groups.at(-1);
      if (last && length <= TOKENS_LENGTH_MAX) last.push(follower);
      else {
        groups.push([follower]);
        length = follower.token.length;
      }
    }
    for (const [index, group] of groups.entries())
      void this.#follow(group, index < OPEN_CONNECTIONS_MAX);
  }

  /** Delivers the events for one group of followers, until all have left or it is replaced. */
  async #follow(group: readonly Follower[], mayStayOpen: boolean): Promise<void> {
    const { signal } = this.#stop;
    let connected = group;
    const connect: Connect = async (signal, isPoll) => {
      connected = group.filter((each) => this.#followers.has(each));
      const tokens = connected.map(({ token }) => (isPoll ? withPollParameter(token) : token));
      const authorization = `Bearer ${tokens.join(" ")}`;
      const headers = { accept: "text/event-stream", authorization };
      const response = await fetch(this.#url, { headers, signal });
      if (response.ok) return response;
      const { message } = (await response.json().catch(() => ({}))) as Partial<NotFollowed>;
      const { status } = response;
      throw new Refused({ status, message: message ?? `Status ${status}` });
    };
    const isFinal = (error: unknown) => error instanceof Refused && error.refusal.status < 500;
    const onLost = (why: Error) => {
      for (const each of connected) if (this.#followers.has(each)) each.lost(why);
    };
    try {
      for await (const data of followEvents(connect, isFinal, { signal, onLost }, mayStayOpen)) {
        // A newer connection has taken over, and delivers this event again.
        if (signal.aborted) return;
        const event = JSON.parse(data) as FollowedTask | FeedEvent;
        // An event without `of` is the bare state of the first token's task.
        this.#notify(connected, "of" in event ? event : { of: 0, task: event });
        if (!connected.some((each) => this.#followers.has(each))) return;
      }
    } catch (error) {
      const isRefused = error instanceof Refused;
      const refused = isRefused ? error.refusal : { status: 502, message: String(error) };
      for (const [of] of connected.entries()) this.#notify(connected, { of, refused });
    }
  }

  #notify(connected: readonly Follower[], { of, task, list, stream, refused }: FeedEvent): void {
    const follower = connected[of];
    const value = task ?? list ?? stream;
    const text = JSON.stringify(value ?? refused);
    if (!follower || !(value ?? refused) || !this.#followers.has(follower)) return;
    if (this.#followers.get(follower) === text) return;
    this.#followers.set(follower, text);
    if (value) follower.onUpdate(value);
    if (refused) follower.refused(refused);
    if (refused || task?.ended || stream?.type === "end") this.leave(follower);
  }
}

/** Adds `poll=1` to a token's query. A token contains one dot; a second dot starts its query. */
function withPollParameter(token: string): string {
  return `${token}${token.split(".").length > 2 ? "&" : "."}poll=1`;
}

const streams = new Map<string, TaskStreams>();

/** Follows a task until it ends, or until the returned function is called. */
export function joinStream(url: string, follower: Follower): () => void {
  const own = streams.get(url) ?? new TaskStreams(url);
  streams.set(url, own);
  own.join(follower);
  return () => own.leave(follower);
}
