import { expect, test } from "vitest";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { createWorld, type World } from "../../support/world.ts";

const HOUR = 3_600_000;
const go = defineSignal<number>("go");

/** Where the task's entries stand, and the versions of their records, all that `work` writes. */
async function formatsIn(world: World, work: () => Promise<void>): Promise<string[]> {
  const formats = new Set<string>();
  const over = new AbortController();
  const { revision } = await world.store.range({ start: "", end: "~" }, { limit: 1 });
  const watching = (async () => {
    const options = { after: revision, signal: over.signal };
    for await (const { events } of world.store.watch({ start: "", end: "~" }, options)) {
      for (const event of events) {
        const format = event.type === "put" && formatOf(event.key, event.entry.value);
        if (format) formats.add(format);
      }
    }
  })().catch(() => {});
  await work();
  over.abort();
  await watching;
  return [...formats].sort();
}

/** Without what time and chance decide; `undefined` for what belongs to no task. */
function formatOf(key: string, value: Uint8Array): string | undefined {
  const [kind = "", ...rest] = key.split("/");
  const version = /^\{"v":(\d+)/.exec(Buffer.from(value).toString())?.[1] ?? "none";
  const [queue, shard = ""] = rest;
  const location = shard === "9" ? "a line" : `shard ${shard.replace(/\d$/, "N")}`;
  if (kind === "ready") return `ready/${queue}, ${location} ${version}`;
  if (kind === "hand") return `hand ${version}`;
  const [, mark = "", task = "", step = "", part = ""] = TASK.exec(rest.join("/")) ?? [];
  return task && `${kind}/${mark}${step ? "step" : task}${part} ${version}`;
}

const TASK = /([+,-]?)(plain|flow|order|once|saga)[^/#]*(\/leaf)?[^#]*(#(?:spec|state))?/;

/**
 * Older processes may share the store, and go on with what stands where it did. Whoever adds what
 * they must not touch adds lines to `apart-writes.txt`, and changes none.
 */
test("compat: tasks with steps and limits stand where older processes do not look", async () => {
  await using world = createWorld(7);
  await useThirdLayout(world.store);
  const { clock } = world;
  const leaf = defineTask({
    name: "leaf",
    run: async (what: string) => {
      await clock.sleep(10);
      if (what === "fail") throw new Error("no");
      return what;
    },
    retry: { attempts: 2, delay: "1s" },
  });
  const flow = defineTask({
    name: "flow",
    retention: "1m",
    run: async (what: string, ctx) => {
      await ctx.step("note", () => 1);
      if (what === "wait") return ctx.waitFor(go, { timeout: "2h" });
      await ctx.map(leaf, [what, "b"]);
      await ctx.sleep("pause", "10s");
      return ctx.run(leaf, what);
    },
    retry: { attempts: 1 },
  });
  const order = defineTask({
    name: "order",
    run: () => clock.sleep(1_000),
    limit: [{ running: 1 }, { across: "api", starts: "10/1s" }],
  });
  const saga = defineTask({
    name: "saga",
    retention: "1m",
    run: async (round: number, ctx) => {
      await ctx.step("book", () => 1, { undo: () => {} });
      await ctx.sleep("pause", "10s");
      return round === 1 ? again(2) : Promise.reject(new Error("no"));
    },
  });
  // A worker of the same app would take new tasks as they are enqueued.
  const host = await world.app([leaf, flow, order, saga]);
  const app = await world.app([leaf, flow, order, saga]);
  const formats = await formatsIn(world, async () => {
    await host.createWorker({ concurrency: 4, awake: 0 }).start();
    const [flows, others] = [
      [
        await flow.delay("a", { id: "flow.1", expiresIn: "1h", totalTimeout: "3h" }),
        await flow.delay("fail", { id: "flow.2" }),
        await flow.delay("wait", { id: "flow.3" }),
        await flow.delay("wait", { id: "flow.4" }),
      ],
      [
        await order.delay(undefined, { id: "order.1", expiresIn: "1h" }),
        await order.delay(undefined, { id: "order.2", in: "5s", totalTimeout: "1h" }),
        await leaf.delay("plain", { id: "plain" }),
        await leaf.delay("once", { id: "once", in: "5s", atMostOnce: true }),
        await saga.delay(1, { id: "saga", totalTimeout: "1h" }),
      ],
    ] as const;
    await app.schedules.upsert("order", { task: order, every: "1h" });
    await clock.advance(30_000);
    await flows[2].signal(go, 1);
    await flows[3].cancel();
    for (const handle of [...flows, ...others]) {
      await world.drive(handle.settle() as Promise<unknown>);
    }
    await app.tasks.retry("flow.2");
    await clock.advance(2 * HOUR);
  });
  await expect(`${formats.join("\n")}\n`).toMatchFileSnapshot("apart-writes.txt");
});
