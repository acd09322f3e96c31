import { defineTask, type TaskContext } from "../../src/index.ts";

export const wordOf = (index: number, attempt: number) => `${attempt}:${index}`.padEnd(200);

/** Its first attempt fails at the end. With a count of 0, its source stays silent. */
async function run(count: number, ctx: TaskContext) {
  async function* words() {
    for (let index = 0; index < count; index++) yield wordOf(index, ctx.attempt);
    if (count === 0) await new Promise(() => {});
    if (ctx.attempt === 1) throw new Error("no");
  }
  await ctx.stream("text").pipe(words());
}

const retry = { attempts: 2, delay: 1 };
export const inline = defineTask({ name: "inline", retry, run });
export const inThread = defineTask({ name: "thread", isolate: "thread", retry, run });
export const inProcess = defineTask({ name: "process", isolate: "process", retry, run });
