import { type BaseTask, defineTask } from "../../src/task/define/task.ts";

/**
 * A workflow that always fails. Its input names the steps that it runs in its `catch`, which gives
 * its retry a warning. With none, it has no warning.
 */
export function defineSync(): BaseTask<readonly string[], unknown> {
  return defineTask({
    name: "sync",
    async run(responses: readonly string[], ctx): Promise<unknown> {
      try {
        return await ctx.step("call", () => Promise.reject(new Error("503")));
      } catch (error) {
        for (const name of responses) await ctx.step(name, () => "done");
        throw error;
      }
    },
  });
}
