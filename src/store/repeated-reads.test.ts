import { expect, test } from "vitest";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { createMemoryStorage } from "./memory/index.ts";
import { del, put } from "./part.ts";
import { prefixRange } from "./range.ts";
import { RepeatedReads } from "./repeated-reads.ts";

test("RepeatedReads: answers as the store does, and receives only the changed values", async () => {
  const store = createMemoryStorage({ clock: createVirtualClock(0) }).open();
  const view = new RepeatedReads(store);
  const large = (key: string, byte: number) => put(`a/${key}`, new Uint8Array(2_000).fill(byte));
  const rounds = [
    { writes: ["1", "3", "5", "7", "9"].map((key) => large(key, 1)), values: 4 },
    { writes: [large("9", 2)], values: 0 },
    { writes: [large("1", 2), large("5", 2)], values: 2 },
    { writes: [del("a/3")], values: 1 },
    { writes: [large("2", 3), large("3", 3)], values: 2 },
  ];
  for (const { writes, values } of rounds) {
    await store.commit([{ guards: [], writes }]);
    view.beginRound();
    const read = [prefixRange("a/"), { limit: 4, count: true }] as const;
    expect(await view.range(...read)).toEqual(await store.range(...read));
    expect(Math.floor(view.receivedBytes / 2_000)).toBe(values);
  }
});
