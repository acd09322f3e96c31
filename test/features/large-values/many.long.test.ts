import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { sizeOf } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";

const MIB = 1_048_576;
const LARGE = { payloadBytesMax: "8MiB", logger: false } as const;
const codec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };
/** Three of these fill a page of the store. */
const text = "x".repeat(6 * MIB);
const inputs: string[] = Array(4).fill(text);

class WeighingStore extends PassingStore {
  bytes = 0;

  override async range(...given: Parameters<Store["range"]>) {
    const page = await super.range(...given);
    this.bytes += sizeOf(page.entries);
    return page;
  }
}

test("large: listing the latest tasks reads each of them only a few times", async () => {
  const store = new WeighingStore(createMemoryStorage().open());
  let now = Date.UTC(2030, 0);
  const clock = { ...systemClock, now: () => now };
  await using app = await createApp({ store, clock, ...LARGE });
  const ids: string[] = [];
  for (; ids.length < 24; now += 1_000) ids.unshift((await app.tasks.enqueue("big", text)).id);
  const seen: string[] = [];
  let cursor: string | undefined;
  store.bytes = 0;
  do {
    const page = await app.tasks.list({ latest: true, ...(cursor && { cursor }) });
    seen.push(...page.items.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor !== undefined);
  expect(seen).toEqual(ids);
  expect(store.bytes / (ids.length * text.length)).toBeLessThan(3.5);
});

test("large: tasks beyond one page are promoted, retried, cancelled and erased", async () => {
  const big = defineTask({
    name: "big",
    run: (_: string): void => {
      throw new Error("Not now.");
    },
  });
  await using app = await createApp({ store: "memory:", tasks: [big], codec, ...LARGE });
  const worker = app.createWorker();
  await worker.start();
  const handles = await big.delayMany(inputs, { in: "10ms", tags: ["user:1"] });
  await Promise.all(handles.map((handle) => handle.settle()));
  await worker.stop();
  expect((await app.tasks.retryMany({ name: "big" })).retried).toBe(inputs.length);
  for (const { id } of handles) expect((await app.tasks.why(id)).state).toBe("pending");
  await app.tasks.cancelMany({ name: "big" });
  for (const { id } of handles) expect((await app.tasks.get(id))?.state).toBe("cancelled");
  expect(await app.erase({ tag: "user:1" })).toMatchObject({
    removed: 4,
    leftCount: 0,
  });
  expect((await app.tasks.list()).items.length).toBe(0);
});

test("large: a map passes inputs and results beyond one page", async () => {
  const echo = defineTask({ name: "echo", run: (given: string) => given });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      let length = 0;
      for await (const echoed of await ctx.map(echo, inputs)) length += echoed.length;
      return length;
    },
  });
  await using app = await createApp({ store: "memory:", tasks: [echo, flow], ...LARGE });
  await app.createWorker().start();
  expect(await (await flow.delay(undefined)).result()).toBe(inputs.length * text.length);
});
