import { type BatchContext, batched } from "../../src/task/define/batch.ts";
import type { BatchOptions } from "../../src/task/define/batch-limits.ts";
import type { BaseTask, TaskDefinition } from "../../src/task/define/task.ts";

/** One call of a handler of many tasks that goes on until the test ends it. */
export interface BatchCall {
  readonly inputs: readonly number[];
  readonly ctx: BatchContext;
  readonly end: PromiseWithResolvers<unknown[]>;
}

/** A batched task whose calls the test ends. */
export function defineHeldBatch(
  options: BatchOptions,
  definition: Partial<TaskDefinition<number, unknown, unknown>> = {},
) {
  const calls: BatchCall[] = [];
  const task: BaseTask<number> = batched<number, unknown[]>(
    { name: "row", ...definition },
    options,
    (inputs, ctx) => {
      const end = Promise.withResolvers<unknown[]>();
      calls.push({ inputs, ctx, end });
      return end.promise;
    },
  );
  return { task, calls, sizes: () => calls.map(({ inputs }) => inputs.length) };
}
