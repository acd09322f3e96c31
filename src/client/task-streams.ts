/**
 * One connection for all tasks that a page follows: over HTTP/1.1, browsers have six to a server,
 * and the page needs some of them for everything else.
 */
import { type Connect, followEvents } from "./events.ts";
import type { FollowedTask, FollowedTasks, NotFollowed } from "./feed-answers.ts";
import type { StreamFrame } from "./followed-stream.ts";

/** Somebody who follows a task, a list or a stream. */
export interface Follower {
  /** With its query, if it has one. It is read for each connection, because a cursor moves. */
  readonly token: string;
  readonly onUpdate: (value: FollowedTask | FollowedTasks | StreamFrame) => void;
  /** It cannot be followed, or not any more. */
  readonly refused: (refusal: NotFollowed) => void;
  readonly lost: (why: Error) => void;
}

/** An event of a stream of several tasks; `of` is the position of the token. */
interface FeedEvent {
  readonly of: number;
  readonly task?: FollowedTask;
  readonly list?: FollowedTasks;
  readonly stream?: StreamFrame;
  readonly refused?: NotFollowed;
}

/** Proxies accept headers of up to 8 KiB. */
const TOKENS_LENGTH_MAX = 6_000;
/** A page whose tokens need more connections than this polls for the rest. */
const HELD_MAX = 2;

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
  /** Each follower's last value as JSON, to drop the repeat with which a new connection begins. */
  readonly #followers = new Map<Follower, string>();
  #stop = new AbortController();
  #isJoining = false;

  constructor(url: string) {
    this.#url = url;
  }

  /** Followers that join at the same time share the next connection. */
  join(follower: Follower): void {
    this.#followers.set(follower, "");
    if (this.#isJoining) return;
    this.#isJoining = true;
    queueMicrotask(() => {
      this.#isJoining = false;
      this.#connect();
    });
  }

  leave(follower: Follower): void {
    if (!this.#followers.delete(follower) || this.#followers.size > 0) return;
    this.#stop.abort();
    streams.delete(this.#url);
  }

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
    for (const [index, group] of groups.entries()) void this.#follow(group, index < HELD_MAX);
  }

  async #follow(group: readonly Follower[], mayHold: boolean): Promise<void> {
    const { signal } = this.#stop;
    let connected = group;
    const connect: Connect = async (signal, isPoll) => {
      connected = group.filter((each) => this.#followers.has(each));
      const tokens = connected.map(({ token }) => (isPoll ? polling(token) : token));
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
      for await (const data of followEvents(connect, isFinal, { signal, onLost }, mayHold)) {
        // A newer connection has taken over, and delivers this event again.
        if (signal.aborted) return;
        const event = JSON.parse(data) as FollowedTask | FeedEvent;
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

/** A token has one dot, and a second one before its query. */
function polling(token: string): string {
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
