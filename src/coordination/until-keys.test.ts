import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { createMemoryStorage } from "../store/memory/index.ts";
import { del, put } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import { keyRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { withCheckedWatches } from "./checks/checked-store.ts";
import { untilGone } from "./follower.ts";
import { firstChange, untilKeys } from "./until-keys.ts";

class ObservedStore extends PassingStore {
  open = 0;
  isSilent = false;

  override get hasLosslessWatches() {
    return false;
  }

  override async *watch(...given: Parameters<Store["watch"]>) {
    this.open += 1;
    const { isSilent } = this;
    this.isSilent = false;
    try {
      for await (const batch of super.watch(...given)) if (!isSilent) yield batch;
    } finally {
      this.open -= 1;
    }
  }
}

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const stop = new AbortController();
  return {
    clock,
    storage,
    stop,
    signal: stop.signal,
    store: new ObservedStore(storage.open()),
    write: (key: string) => storage.commit([{ guards: [], writes: [put(key, Uint8Array.of())] }]),
  };
}

test("untilKeys: the first verdict of any range ends all watches and the limit", async () => {
  const { clock, storage, store, signal, write } = setup();
  const wait = { after: storage.revision, signal, limit: { clock, ms: 1_000 } };
  const verdict = untilKeys(store, [keyRange("a"), keyRange("b")], wait, ({ events }) =>
    events.some(({ key }) => key === "b") ? 0 : undefined,
  );
  write("a");
  await clock.settle();
  expect(store.open).toBe(2);
  write("b");
  expect(await verdict).toBe(0);
  await clock.settle();
  expect([store.open, clock.untilNextTimer()]).toEqual([0, undefined]);
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test("untilKeys: ends with the limit, with the signal, and on lost history", async () => {
  const { clock, storage, store, stop, signal, write } = setup();
  const after = storage.revision;
  const wait = (more = {}) =>
    untilKeys(store, [keyRange("a")], { after, signal, ...more }, firstChange);
  const [limited, endless] = [wait({ limit: { clock, ms: 1_000 } }), wait()];
  await clock.advance(1_000);
  expect([await limited, store.open]).toEqual([undefined, 1]);
  stop.abort();
  expect([await endless, await wait(), store.open]).toEqual([undefined, undefined, 0]);
  for (const key of ["a", "b", "c"]) write(key);
  storage.compact(storage.revision);
  const lost = wait({ signal: new AbortController().signal });
  await expect(lost).rejects.toMatchObject({ code: "HISTORY_LOST" });
});

test("untilGone: finds a deletion that its watch has missed", async () => {
  const { clock, storage, store, signal, write } = setup();
  write("a");
  store.isSilent = true;
  let isGone = false;
  void untilGone(withCheckedWatches(store, clock), { key: "a", checkMs: 1_000 }, signal).then(
    () => {
      isGone = true;
    },
  );
  await clock.advance(1_500);
  storage.commit([{ guards: [], writes: [del("a")] }]);
  await clock.advance(100);
  expect(isGone).toBe(false);
  await clock.advance(1_000);
  expect([isGone, store.open]).toEqual([true, 0]);
});
