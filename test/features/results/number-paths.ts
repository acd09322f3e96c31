/** Sends NaN and Infinity along every path between handlers, on any store. */
import { expect } from "vitest";
import { z } from "zod";
import { chain, each, group } from "../../../src/canvas/index.ts";
import {
  type AppOptions,
  again,
  createApp,
  defineSignal,
  defineStream,
  defineTask,
} from "../../../src/index.ts";

export const ODD = [Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, Number.NaN, null];

const question = defineSignal<unknown, unknown>("question");
const note = defineSignal<unknown>("note");
const values = defineStream<unknown>("values");

function defineTasks() {
  const odd = defineTask({ name: "odd", run: (_: unknown) => ODD });
  const echo = defineTask({ name: "echo", run: (input: unknown) => input });
  const parsed = defineTask({ name: "parsed", input: z.unknown(), run: (input) => input });
  const loop = defineTask({
    name: "loop",
    run: (input: unknown) => (input === "first" ? again(ODD) : input),
  });
  const listener = defineTask({
    name: "listener",
    async run(input: unknown, ctx) {
      const first = await ctx.waitFor(note);
      ctx.answer(question, await ctx.waitFor(question));
      return [input, first];
    },
  });
  const sender = defineTask({
    name: "sender",
    async run(token: string, ctx) {
      const [one] = await echo.delayMany([ODD]);
      const listening = await listener.signalOrStart(ODD, note, ODD, { id: "listener" });
      const answer = await listening.ask(question, ODD);
      await ctx.app.callbacks.complete(token, ODD);
      return [await one?.result(), answer, await listening.result()];
    },
  });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const step = await ctx.step("load", () => ODD);
      const large = await ctx.step("large", () => [ODD, "x".repeat(300_000)], {
        largeResult: true,
      });
      await ctx.step("write", () => ctx.stream(values).write(step));
      const delayed = await parsed.delay(step);
      const callback = await ctx.callback("callback", { schema: z.unknown() });
      const sent = await ctx.run(sender, callback.token);
      const found = {
        step,
        large: large[0],
        sent,
        callback: await callback.result(),
        delayed: await ctx.step("delayed", () => delayed.result()),
        child: await ctx.run(parsed, step),
        again: await ctx.run(loop, "first"),
        map: await (await ctx.map(echo, step, { as: "map", open: 1 })).toArray(),
        chunks: await (await ctx.map(echo, step, { as: "chunks", chunk: 3 })).toArray(),
        canvas: await ctx.run(chain(odd, each(echo), group({ echo, parsed })), null),
      };
      await ctx.sleep("until a replay", 1);
      ctx.progress(50, step);
      return found;
    },
  });
  return { flow, all: [odd, echo, parsed, loop, listener, sender, flow] };
}

/** Runs a workflow that is replayed at each wait, and checks what arrives. */
export async function expectNumbersKept(options: Pick<AppOptions, "store" | "codec">) {
  const { flow, all } = defineTasks();
  await using app = await createApp({ ...options, tasks: all, logger: false });
  await app.createWorker({ awake: 0, concurrency: 10 }).start();
  const handle = await flow.delay(undefined);
  const result = await handle.result();
  expect(result).toEqual({
    step: ODD,
    large: ODD,
    sent: [ODD, ODD, [ODD, ODD]],
    callback: ODD,
    delayed: ODD,
    child: ODD,
    again: ODD,
    map: ODD,
    chunks: ODD,
    canvas: { echo: ODD, parsed: ODD },
  });
  expect(await handle.state()).toMatchObject({ result, progress: { detail: ODD } });
  expect(await Array.fromAsync(handle.stream(values))).toMatchObject([{ value: ODD }]);
}
