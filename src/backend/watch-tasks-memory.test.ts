import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import type { KeyRange, WatchBatch, WatchEvent, WatchOptions } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { watchTasks } from "./watch-tasks.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

/** Delivers each value as a view of a larger response, as the drivers of servers do. */
class ViewStore extends PassingStore {
  readonly responses: WeakRef<object>[] = [];

  override async *watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    for await (const batch of this.below.watch(range, options))
      yield { ...batch, events: batch.events.map((event) => this.#inResponse(event)) };
  }

  #inResponse(event: WatchEvent): WatchEvent {
    if (event.type !== "put") return event;
    const response = Buffer.alloc(65_536, event.entry.value);
    this.responses.push(new WeakRef(response.buffer));
    const value = response.subarray(0, event.entry.value.length);
    return { ...event, entry: { ...event.entry, value } };
  }
}

test("watch tasks: the cached records do not keep the responses that they came in", async () => {
  await using store = new ViewStore(createMemoryStorage().open());
  const { revision } = await store.range({ start: "a", end: "b" });
  await using changes = watchTasks(store, "", revision, undefined);
  for (let n = 0; n < 50; n += 1) {
    const spec = { id: `t${n}`, name: "mail", queue: "default", priority: 5, createdAt: 1 };
    await store.commit([
      { guards: [], writes: [put(taskKey(spec.id, "spec"), encodeRecord(spec))] },
    ]);
    expect((await changes.next()).value?.id).toBe(spec.id);
  }
  await new Promise(setImmediate);
  collect();
  expect(store.responses).toHaveLength(50);
  expect(store.responses.filter((each) => each.deref() !== undefined).length).toBeLessThan(10);
});
