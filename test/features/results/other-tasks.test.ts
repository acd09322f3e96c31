/** A process that waits for a few tasks receives nothing of the others. */
import { expect, test } from "vitest";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { collect, summary, text } from "../streams/support.ts";

const speak = defineTask({
  name: "speak",
  run: async (word: string, ctx: TaskContext) => {
    await ctx.sleep("before", "1s");
    await ctx.step("say", () => ctx.stream(text).write(word));
    await ctx.sleep("after", "1s");
    return word;
  },
});

const show = defineTask({
  name: "show",
  run: (word: string, ctx: TaskContext) => ctx.run(speak, word, { as: "child", streams: true }),
});

test.each(["speak", "show"])("result and stream of %s: no other task is received", async (name) => {
  await using world = createWorld();
  const writer = await troubledApp(world, [speak, show]);
  const { app, store } = await troubledApp(world, [], { beat: false });
  const received: string[] = [];
  const watch = store.watch.bind(store);
  store.watch = async function* (range, options) {
    for await (const batch of watch(range, options)) {
      received.push(...batch.events.map(({ key }) => key));
      yield batch;
    }
  };
  const handle = await app.tasks.enqueue(name, "mine", { id: "job1" });
  const waits = Promise.all([handle.result(), collect(handle.stream(text)).then(summary)]);
  await world.clock.settle();
  await writer.app.tasks.enqueue(name, "other", { id: "job10" });
  await world.drive(writer.app.createWorker().start());
  expect(await world.drive(waits)).toEqual(["mine", ["mine"]]);
  expect(received).toContain("task/job1#state");
  expect(received).toContainEqual(expect.stringMatching(/^stream\/job1\b.*\/text\//));
  expect(received.filter((key) => key.includes("job10"))).toEqual([]);
});

test("result: only a wait that follows its enqueue at once needs no read", async () => {
  await using world = createWorld();
  const { app, store } = await troubledApp(world, [], { beat: false });
  const over = new AbortController();
  const earlier = await app.tasks.enqueue("speak", "a", { id: "earlier" });
  await world.clock.settle();
  const latest = await app.tasks.enqueue("speak", "b", { id: "latest" });
  const waits = [earlier, latest].map((handle) => handle.result({ signal: over.signal }));
  await world.clock.settle();
  expect(store.reads.filter((key) => key.startsWith("task/"))).toEqual(["task/earlier#state"]);
  over.abort();
  await Promise.allSettled(waits);
});

test("result: an end that another app has taken back in the same turn is not delivered", async () => {
  await using world = createWorld();
  const { app } = await troubledApp(world, [], { beat: false });
  const operator = await world.app([], { beat: false });
  const handle = await app.tasks.enqueue("speak", "a");
  await operator.tasks.cancel(handle.id);
  await operator.tasks.retry(handle.id);
  const waited = world.drive(handle.result({ timeout: "1s" }));
  await expect(waited).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
});
