/**
 * A *runner* runs the handlers of isolated tasks, in a thread or in a process. These interfaces
 * hide that difference from `runner.ts`. `thread-runner.ts` and `process-runner.ts` implement them.
 */

import type { FromRunner, ToRunner } from "./protocol.ts";

/** The thread or process of a runner, as its worker sees it. */
export interface RunnerBody {
  /** The id of the process or thread. */
  readonly id: number;
  send(message: ToRunner): void;
  /** Sets whether the runner keeps the worker's process alive, like Node's `ref` and `unref`. */
  hold(held: boolean): void;
  /** Kills the runner, even if it is blocked; `ended` follows. May be called more than once. */
  kill(): void;
}

/** Callbacks of a {@link RunnerBody}. */
export interface RunnerBodyEvents {
  message(message: FromRunner): void;
  /** Called once, after all messages. */
  ended(end: RunnerEnd): void;
}

/** How a runner ended. */
export interface RunnerEnd {
  /** Continues a sentence that starts with "The runner", as in "exited with code 1". */
  readonly how: string;
  /** Whether it had reached its memory limit. */
  readonly outOfMemory: boolean;
  readonly cause?: unknown;
}
