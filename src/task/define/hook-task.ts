/** The definition by which a worker runs the `onFailed` of a task. */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { FinalError, type TaskFailure } from "../failure.ts";
import { hookNameOf } from "../keys/hook-names.ts";
import type { HookRecord } from "../records/records.ts";
import type { TaskContext } from "./context.ts";
import type { FailedTask } from "./failed-task.ts";
import { parseWith } from "./input.ts";
import { isRetryAt, isSnooze } from "./outcome.ts";
import { replayOptionOf } from "./replay.ts";
import type { RegisteredTask } from "./task.ts";

const RETRY = { attempts: 10, backoff: "exponential", delay: "1s", max: "5m" } as const;

/** Refuses a task that was enqueued under the hook's name. A real hook's input is not checked. */
const NO_INPUT: StandardSchemaV1 = {
  "~standard": {
    version: 1,
    vendor: "etask",
    validate: () => ({ issues: [{ message: "Only the failure of a task can start its hook" }] }),
  },
};

const HOOKS = new WeakMap<RegisteredTask, RegisteredTask>();

/** `undefined` if the task has no hook. */
export function hookTaskOf(task: RegisteredTask | undefined): RegisteredTask | undefined {
  if (!task?.onFailed) return undefined;
  const hook = HOOKS.get(task) ?? {
    name: hookNameOf(task.name),
    input: NO_INPUT,
    retry: RETRY,
    ...replayOptionOf(task),
    bind: () => () => {},
    run: async ({ uncopied, ...failed }: FailedTask & HookRecord, context: TaskContext<never>) => {
      const stored = uncopied ? await storedInput(context, failed.id) : failed.input;
      const checked = await parseWith(task.input, `input of ${task.name}`, stored).then(
        (input) => ({ input }),
        () => ({ input: stored, reason: "invalid" }),
      );
      const given = { ...failed, error: withOwnFields(failed.error), ...checked };
      const result = await task.onFailed?.(given as never, context as never);
      // Nobody reads the result, so it need not be JSON.
      return isSnooze(result) || isRetryAt(result) ? result : undefined;
    },
  };
  HOOKS.set(task, hook);
  return hook;
}

/** Lets a hook read `error.status` and `error.cause.status`, as a `catch` does. */
function withOwnFields(failure: TaskFailure): TaskFailure {
  const { fields, cause } = failure;
  return { ...fields, ...failure, ...(cause && { cause: withOwnFields(cause) }) };
}

async function storedInput({ app }: TaskContext<never>, id: string): Promise<unknown> {
  const { tasks } = app as { tasks: { get(id: string): Promise<{ input: unknown } | undefined> } };
  const task = await tasks.get(id);
  if (!task) throw new FinalError(`Task ${id} was removed, and with it the input for its hook.`);
  return task.input;
}
