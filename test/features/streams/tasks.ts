import { defineTask, type TaskContext } from "../../../src/index.ts";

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

/** Writes a chunk that is too large, in a listener whose promise nobody has. */
function careless(catches: boolean, ctx: TaskContext) {
  const listener = async () => await ctx.stream("text").write("x".repeat(300_000));
  void (catches ? listener().catch(() => {}) : listener());
}

export const carelessThread = defineTask({
  ...{ name: "careless", isolate: "thread", retry },
  run: careless,
});

/** The same in a step. It needs a process of its own, because Vitest hears every rejection. */
export const carelessStep = defineTask({
  name: "careless.step",
  retry,
  run: (catches: boolean, ctx) => ctx.step("a", () => careless(catches, ctx)),
});

/** Does not await its pipe, which its timeout then cuts off. */
export const carelessPipe = defineTask({
  name: "careless.pipe",
  timeout: 10,
  retry: { attempts: 1 },
  run: (_: null, ctx) => {
    void ctx.stream("text").pipe(new ReadableStream());
    return new Promise<void>((resolve) => ctx.signal.addEventListener("abort", () => resolve()));
  },
});
