/** For your own web pages: follows the one task for which a token was made. */

import type { TaskState } from "../task/records/state.ts";
import { checkClientOptions, type FollowOptions } from "./events.ts";
import { joinStream } from "./task-streams.ts";

/** The state of a task as its owner may see it. */
export interface FollowedTask<Result = unknown, Detail = unknown> {
  readonly state: TaskState;
  /** Whether the state is final. */
  readonly ended: boolean;
  /** 0 to 100. */
  readonly percent: number;
  /** The detail of the handler's last progress report. */
  readonly detail: Detail | undefined;
  /** Only if the token permits it. */
  readonly result: Result | undefined;
}

/** The token is invalid or expired, or the task no longer exists. */
export class FollowError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.name = "FollowError";
    this.status = status;
  }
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
  token: string,
  options: FollowOptions = {},
): AsyncGenerator<FollowedTask<Result, Detail>, void> {
  checkClientOptions("followTask", options, ["signal", "onLost"]);
  const { signal, onLost } = options;
  if (signal?.aborted) return;
  const updates: FollowedTask[] = [];
  let refusal: FollowError | undefined;
  let wake = () => {};
  const leave = joinStream(url, {
    token,
    onUpdate: (task) => {
      updates.push(task);
      wake();
    },
    refused: ({ status, message }) => {
      refusal = new FollowError(status, message);
      wake();
    },
    lost: (why) => onLost?.(why),
  });
  const end = () => wake();
  signal?.addEventListener("abort", end);
  try {
    while (!signal?.aborted) {
      const task = updates.shift();
      if (task) {
        yield task as FollowedTask<Result, Detail>;
        if (task.ended) return;
      } else if (refusal) throw refusal;
      else {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    }
  } finally {
    signal?.removeEventListener("abort", end);
    leave();
  }
}
