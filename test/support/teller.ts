import { Wakeup } from "../../src/base/async/wakeup.ts";
import { defineStream, defineTask } from "../../src/index.ts";

/** A task that writes what a test gives it to the stream "answer". It has two attempts. */
export function defineTeller() {
  const [queue, wakeup] = [[] as unknown[], new Wakeup()];
  const task = defineTask({
    name: "teller",
    retry: { attempts: 2, delay: "1ms" },
    async run(_input: unknown, ctx) {
      await ctx.stream(defineStream("notes")).write({ private: true });
      while (!ctx.signal.aborted) {
        const next = queue.shift();
        if (next === "end") return;
        if (next === "fail") throw new Error("It broke.");
        if (next === undefined) await wakeup.wait(ctx.signal);
        else await ctx.stream(defineStream("answer")).write(next);
      }
    },
  });
  /** "fail" fails the attempt, and "end" ends the task. */
  const tell = (...chunks: unknown[]) => {
    queue.push(...chunks);
    wakeup.wake();
  };
  return { task, tell };
}
