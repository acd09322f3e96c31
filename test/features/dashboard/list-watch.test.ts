import { expect, test } from "vitest";
import { heartbeatOf } from "../../../src/coordination/heartbeats.ts";
import { ListWatch } from "../../../src/dashboard/feed/list-watch.ts";
import { TagList } from "../../../src/dashboard/feed/tag-list.ts";
import { createApp, type Store } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { tasksRange } from "../../../src/task/keys/keyspace.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";

/** Its first watch of the tasks delivers nothing, and does not fail. */
class ForgetfulStore extends PassingStore {
  watches = 0;

  override get hasLosslessWatches() {
    return false;
  }

  override async *watch(...[range, options]: Parameters<Store["watch"]>) {
    const isDead = range.start === "task/" && ++this.watches === 1;
    for await (const batch of super.watch(range, options)) if (!isDead) yield batch;
  }
}

test("tag feed: a list catches up after its watch has died silently", async () => {
  const clock = createVirtualClock();
  const store = new ForgetfulStore(createMemoryStorage({ clock }).open());
  await using app = await createApp({ store, clock });
  const grant = { tag: "tenant", result: false, until: Number.MAX_SAFE_INTEGER };
  const list = new TagList(app, new ListWatch(), grant, new URLSearchParams());
  const stop = new AbortController();
  const pages: string[][] = [];
  const reading = (async () => {
    for await (const { items } of list.pages(clock, stop.signal)) {
      pages.push(items.map(({ id }) => id));
    }
  })();
  await clock.settle();
  await app.tasks.enqueue("report", undefined, { id: "a", tags: ["tenant"] });
  await store.commit([{ guards: [], writes: [put(heartbeatOf(tasksRange("")), Uint8Array.of())] }]);
  await clock.advance(19_999);
  expect(pages).toEqual([[]]);
  await clock.advance(1_000);
  expect(pages).toEqual([[], ["a"]]);
  expect(store.watches).toBe(2);
  stop.abort();
  await reading;
});
