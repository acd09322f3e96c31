import { expect, test } from "vitest";
import { withCheckedWatches } from "../coordination/checks/checked-store.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import type { KeyRange, WatchBatch, WatchOptions } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { watchTask } from "./watch-task.ts";

/** Its watches deliver nothing. */
class SilentStore extends PassingStore {
  override get hasLosslessWatches() {
    return false;
  }

  override watch(_range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    return this.below.watch({ start: "nothing/", end: "nothing0" }, options);
  }
}

/** Follows a task on such a store. `write` changes it, and returns the revision. */
function setup(signal: AbortSignal) {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const store = withCheckedWatches(new SilentStore(storage.open()), clock);
  const sequence = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
  const write = (priority: number) => {
    const spec = { id: "t", name: "t", queue: "q", priority, createdAt: 1, sequence };
    storage.commit([{ guards: [], writes: [put(taskKey("t", "spec"), encodeRecord(spec))] }]);
    return storage.revision;
  };
  write(0);
  const seen: number[] = [];
  const follow = async () => {
    for await (const { spec } of watchTask(store, "t", { signal, unfinishedAt: () => undefined })) {
      seen.push(spec.priority);
    }
  };
  return { clock, storage, write, seen, followed: follow() };
}

test.each([
  { history: "all its history", compacted: 0, expected: [0, 1, 2, 3, 4] },
  { history: "the end of its history", compacted: 3, expected: [0, 3, 4] },
])("watchTask: a store with silent watches shows $history", async ({ compacted, expected }) => {
  const stop = new AbortController();
  const { clock, storage, write, seen, followed } = setup(stop.signal);
  await clock.advance(2_000);
  for (const priority of [1, 2, 3, 4]) {
    const revision = write(priority);
    if (priority === compacted) storage.compact(revision);
  }
  await clock.advance(120_000);
  stop.abort();
  await followed;
  expect(seen).toEqual(expected);
});
