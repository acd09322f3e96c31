import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";

/** A workflow that always fails. If its input is true, the plan of its retry has a warning. */
export function defineFailingDeploy(): BaseTask<boolean, unknown> {
  return defineTask({
    name: "deploy",
    async run(hasUndo: boolean, ctx): Promise<unknown> {
      await ctx.step("vm", () => "vm-1", hasUndo ? { undo: () => {} } : {});
      await ctx.step("install", () => {});
      return ctx.step("check", () => {
        throw new FinalError("no answer");
      });
    },
  });
}
