/**
 * The public types of streams. A stream is live output of a task, such as the text of a model: the
 * handler writes *chunks*, and others read them while it runs.
 *
 * The chunks that one piece of work writes, such as one try of a step, form a *part*. If that work
 * is repeated, readers get a *reset* event, and drop the chunks of that part.
 * `docs/guides/streams.md` has the rules.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireNoOptions, shown } from "../../base/values/options.ts";
import type { FinalState } from "../records/state.ts";

/** A named output of a task, which others can read while the task runs. */
export interface TaskStream<Value = unknown> {
  readonly name: string;
  /** Only carries the type of its chunks; never set. */
  readonly chunk?: Value;
}

/** Writes to one stream of the running task. */
export interface StreamWriter<Value = unknown> {
  /**
   * Appends a chunk: JSON of at most 256 KiB. Resolves at once, unless too much is waiting for the
   * store. The chunk is stored before the result of its step or task. A refusal that nobody
   * handles fails that step or task, without a retry.
   *
   * @throws NotJsonError, PayloadTooLargeError; AttemptStaleError once its work has ended.
   */
  write(value: Value): Promise<void>;
  /**
   * Writes all values of a source, and returns them. If the step or attempt is aborted, it cancels
   * the source and throws, even if the source is silent or ends quietly.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) in a workflow, outside of `ctx.step`.
   */
  pipe(source: AsyncIterable<Value> | ReadableStream<Value>): Promise<Value[]>;
}

/** What every event of a stream has. */
type StreamEventBase = {
  /** The id of the event's part. It is unique among all tasks whose events the reader gets. */
  readonly part: string;
  /** The id of the task that has written the part. */
  readonly task: string;
  /**
   * Set if the part comes from a child task that was started with `streams: true`, or from a task
   * below such a child: the name of that `ctx.run` step in the task that is being read.
   */
  readonly step?: string;
  /** Pass it as `after` to resume reading after this event. */
  readonly cursor: string;
};

/** A chunk, or the instruction to drop all chunks of a part. Resume after it with `cursor`. */
export type StreamEvent<Value = unknown> =
  | (StreamEventBase & { readonly type: "chunk"; readonly value: Value })
  | (StreamEventBase & { readonly type: "reset" });

/** Which events of a stream to read. */
export interface StreamOptions {
  /** The cursor of the last event that was handled. Default: from the beginning. */
  readonly after?: string | undefined;
  /** `false`: read what is stored now, and do not wait for more. */
  readonly follow?: boolean | undefined;
  /** Ends the loop without an error. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The events of a stream, until its task has ended. The loop throws `TASK_NOT_FOUND` if the task is
 * removed, `HISTORY_LOST` if the cursor is too old or a failover has lost events before it, and
 * `INVALID_OPTIONS` if it is invalid.
 */
export interface StreamReader<Value = unknown> extends AsyncIterable<StreamEvent<Value>> {
  /** How the task has ended; `undefined` unless the loop has read the stream to its end. */
  readonly ended: FinalState | undefined;
}

/**
 * Defines a stream. A handler writes it with `ctx.stream`, and `handle.stream` reads it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the name is not allowed.
 */
export function defineStream<Value = unknown>(name: string, ...extra: []): TaskStream<Value> {
  requireNoOptions("defineStream", extra);
  return { name: requireStreamName(name) };
}

/** The name of a stream, given the stream or its name. @throws InvalidOptionsError */
export function requireStreamName(stream: unknown): string {
  const name: unknown = Object(stream).name ?? stream;
  if (typeof name === "string" && /^[a-z\d][\w.-]{0,63}$/i.test(name)) return name;
  throw new InvalidOptionsError(
    `The name of a stream must be 1 to 64 ASCII letters, digits, "_", "." or "-", and begin ` +
      `with a letter or digit; got ${shown(name)}.`,
  );
}
