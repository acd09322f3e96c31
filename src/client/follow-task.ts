/**
 * Functions with which an application's own web pages follow a task, a tag's list of tasks, or a
 * task's stream. They connect to the server's task feed with a token that the server has issued for
 * that task or tag. The feed also serves this module to browsers.
 */

import type { StreamEvent, StreamReader } from "../task/define/stream.ts";
import { checkClientOptions, type FollowOptions } from "./events.ts";
import type { FollowedTask, FollowedTasks } from "./feed-answers.ts";
import { type FeedToken, FollowError } from "./feed-token.ts";
import {
  type FollowFromOptions,
  readerOfFrames,
  type StreamFrame,
  startingOver,
} from "./followed-stream.ts";
import { subscribe } from "./subscription.ts";

export type { CancelledTask, ListedTask, TaskStatus } from "./feed-answers.ts";
export { FollowError } from "./feed-token.ts";
export { type RequestCancelOptions, requestCancel } from "./request-cancel.ts";
export type {
  FeedToken,
  FollowedTask,
  FollowedTasks,
  FollowFromOptions,
  StreamEvent,
  StreamReader,
};

/** Options of {@link followTask}. */
export interface FollowTaskOptions extends FollowOptions {
  /** The task, if the token is for a tag. */
  readonly id?: string | undefined;
}

/** Options of {@link followStream}. */
export interface FollowStreamOptions extends FollowTaskOptions, FollowFromOptions {}

/** Options of {@link followTasks}. */
export interface FollowTasksOptions extends FollowOptions {
  /** At most this many tasks, 1 to 100. Default 20. */
  readonly limit?: number | undefined;
  /** The cursor of the page before. */
  readonly cursor?: string | undefined;
}

/**
 * Yields the state of a task whenever it changes, until the task has ended. `url` is the address of
 * the server's task feed. Reconnects after a lost connection. All tasks that a page follows share a
 * connection.
 *
 * ```ts
 * for await (const { percent } of followTask("/progress", token)) bar.value = percent;
 * ```
 *
 * @throws FollowError when the task cannot be followed (any more).
 */
export async function* followTask<Result = unknown, Detail = unknown>(
  url: string,
  token: FeedToken,
  options: FollowTaskOptions = {},
): AsyncGenerator<FollowedTask<Result, Detail>, void> {
  checkClientOptions("followTask", options, ["id", "signal", "onLost"]);
  const { id } = options;
  for await (const task of subscribe<FollowedTask<Result, Detail>>(url, token, { id }, options)) {
    yield task;
    if (task.ended) return;
  }
}

/**
 * Yields the newest tasks of the token's tag, and again whenever they change, until `signal`
 * aborts. It reconnects like {@link followTask}, and shares its connection.
 *
 * ```ts
 * for await (const { items } of followTasks("/progress", token)) render(items);
 * ```
 *
 * @throws FollowError when the token is refused.
 */
export async function* followTasks<Result = unknown, Detail = unknown>(
  url: string,
  token: FeedToken,
  options: FollowTasksOptions = {},
): AsyncGenerator<FollowedTasks<Result, Detail>, void> {
  checkClientOptions("followTasks", options, ["limit", "cursor", "signal", "onLost"]);
  const { limit, cursor } = options;
  yield* subscribe<FollowedTasks<Result, Detail>>(url, token, { list: 1, limit, cursor }, options);
}

/**
 * Yields the events of a task's stream, each once and in order, until the task has ended; `ended`
 * then says how. The token must name the stream. It reconnects like {@link followTask}, and shares
 * its connection. If the store loses events that were yielded, it resets all parts and starts over;
 * with `after` it throws a 410 instead.
 *
 * ```ts
 * for await (const event of followStream("/progress", token, "answer")) render(event);
 * ```
 *
 * @throws FollowError from the loop, when the stream cannot be followed (any more).
 */
export function followStream<Chunk = unknown>(
  url: string,
  token: FeedToken,
  stream: string,
  options: FollowStreamOptions = {},
): StreamReader<Chunk> {
  if (typeof stream !== "string") {
    throw new TypeError('followStream takes the name of a stream, such as "answer".');
  }
  checkClientOptions("followStream", options, ["id", "after", "signal", "onLost"]);
  async function* framesAfter(after: string | undefined) {
    const query = { stream, id: options.id, after };
    for await (const frame of subscribe<StreamFrame<Chunk>>(url, token, query, options)) {
      if (!frame.type) throw new FollowError(501, "The server's etask is too old for streams.");
      yield frame;
    }
  }
  return readerOfFrames(() => startingOver(framesAfter, options.after));
}
