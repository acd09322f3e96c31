/** Code that compiles with 0.9.0, and must keep compiling. It never runs. */
import { type App, BaseTask, defineTask, type TaskContext } from "etask";

export const report = defineTask({
  name: "report",
  async run(_: undefined, ctx) {
    const day = ctx.tick?.toISOString() ?? ctx.schedule;
    return ctx.step("pay", () => day, { formerly: ["charge"] });
  },
});

export class Resize extends BaseTask<string, number> {
  readonly name = "resize";
  readonly strict = "a member of the user's own";
  readonly options = { width: 100 };

  run(path: string, _ctx: TaskContext): number {
    return path.length * this.options.width;
  }
}

export async function workOff(app: App): Promise<void> {
  await app.createWorker().runUntilEmpty();
}
