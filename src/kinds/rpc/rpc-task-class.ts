/**
 * `RpcTask` is `rpcTask` for users who write their tasks as classes.
 *
 * A subclass of `BaseTask` that only calls the `run` of an `rpcTask` is no substitute. Producers
 * and workers must know before the handler runs that a task calls an agent, and which one: to keep
 * a node's tasks in order, to lend no permits, and to tell when an `atMostOnce` task has begun.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import {
  AGENT_OF,
  BaseTask,
  CALLS_AGENT,
  type Directive,
  type RegisteredTask,
  type TaskContext,
} from "../../task/define/task-kind.ts";
import { type RpcTaskOptions, rpcTask } from "./rpc-task.ts";

/** What the constructor of {@link RpcTask} takes: the options that describe the call. */
export type RpcCallOptions<In = unknown, Out = unknown, Progress = unknown> = Pick<
  RpcTaskOptions<In, In, Out, Progress>,
  "agent" | "method" | "output" | "ifAbsent" | "beforeCall" | "tls"
>;

const CALL_OPTIONS = ["agent", "method", "output", "ifAbsent", "beforeCall", "tls"];

/**
 * The base class of tasks that behave like an {@link rpcTask}. The constructor takes the options of
 * the call. The name, `input` and the task's options are fields, as in any `BaseTask`.
 */
export abstract class RpcTask<
  In = unknown,
  Out = unknown,
  Progress = unknown,
  Methods = unknown,
> extends BaseTask<In, Out, Progress, Methods> {
  readonly #call: BaseTask<In, Out, Progress>;

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) for a bad option, or an override of `run`. */
  constructor(options: RpcCallOptions<In, Out, Progress>) {
    super();
    requireKnownKeys("RpcTask", options, CALL_OPTIONS);
    if (new.target.prototype.run !== RpcTask.prototype.run) {
      throw new InvalidOptionsError(
        `${new.target.name || "A subclass"} overrides run, which RpcTask does not allow: run also ` +
          "returns when the task has to wait for its agent. Put a check into beforeCall, and " +
          "further work into a workflow that runs this task as a step.",
      );
    }
    // The subclass has not set its name yet. Only the handler is used, which needs none.
    this.#call = rpcTask({ ...options, name: "call" });
    const agentOf = (input: never) => {
      this.#refuseCallMembers();
      return (this.#call as RegisteredTask)[AGENT_OF]?.(input);
    };
    Object.assign(this, { [CALLS_AGENT]: true, [AGENT_OF]: agentOf });
  }

  /**
   * Calls the agent, and returns the method's result, or a snooze if the task has to wait. It
   * cannot be overridden, because code after `super.run` would run without the call.
   */
  async run(input: In, context: TaskContext<Progress>): Promise<Out | Directive> {
    this.#refuseCallMembers();
    return await this.#call.run(input, context);
  }

  /** Such a member would have no effect. The constructor cannot check: fields are set after it. */
  #refuseCallMembers(): void {
    const member = CALL_OPTIONS.find((option) => option in this);
    if (member === undefined) return;
    throw new InvalidOptionsError(
      `${this.name} has a member ${member}, which RpcTask ignores. Pass it to the constructor: ` +
        `super({ ${member}: … }).`,
    );
  }
}
