import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { BatchLimits } from "./batch-limits.ts";
import type { TaskContext } from "./context.ts";
import type { DelayOptions, TaskOptions } from "./enqueue-options.ts";
import type { Enqueuer } from "./enqueuer.ts";

/** A task as an app sees it, without its types. */
export interface RegisteredTask extends TaskOptions {
  readonly name: string;
  readonly input?: StandardSchemaV1 | undefined;
  /** The stack trace of its definition. */
  readonly origin?: string;
  /** Set by `batched`: the size of a batch, and how long it waits for tasks. */
  readonly batch?: BatchLimits;
  /** Set by `rpcTask`: the task begins when an agent accepts its call, and may outlive a worker. */
  readonly callsAgent?: true;
  /** The name of the agent that an input goes to, if that can be told here. Never throws. */
  readonly agentOf?: (input: never) => string | undefined;
  run(input: never, context: TaskContext<never>): unknown;
  /** See `BaseTask.mapError`. */
  mapError?(error: unknown, context: TaskContext<never>): unknown;
  /** Converts an input to the value that is stored. */
  wrap?(input: unknown, options?: DelayOptions): unknown;
  /** The name of the step whose result becomes that of the task, if the stored input tells it. */
  lastStep?(input: unknown): string | undefined;
  /** Prefix of its claims' keys, for different tasks that share a name. */
  readonly claimScope?: string;
  bind(enqueuer: Enqueuer): () => void;
}
