import { expect, test } from "vitest";
import { openMemoryStore } from "../../store/memory/index.ts";
import { type Part, put } from "../../store/part.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { acceptanceKey } from "../keys/call-keys.ts";
import { encodeRecord } from "../records/records.ts";
import { acceptCall } from "./acceptances.ts";

test("an agent whose answer was lost knows its record after a retry has added to it", async () => {
  const runtime = { clock: createVirtualClock(), random: createSeededRandom(1) };
  await using store = await openMemoryStore({ clock: runtime.clock });
  const life = { incarnation: "i", address: "127.0.0.1:1" };
  const record = { ...life, call: "c", edition: "1.1", outcomes: 1, fence: 1, begun: 1, at: 0 };
  const retried = encodeRecord({ ...record, retriedAs: "1.2" });
  await store.commit([{ guards: [], writes: [put(acceptanceKey("a", "t"), retried)] }]);
  const resending = {
    commit: async (parts: readonly Part[]) =>
      (await store.commit(parts)).map((result) => ({ ...result, resent: true })),
  };
  const offerer = {
    worker: "w",
    revision: 1,
    order: "o",
    whileDrained: false,
    isWanted: () => true,
  };
  const { signal } = new AbortController();
  const accept = (fence: number) => {
    const call = { agent: "a", id: "t", record: { ...record, fence } };
    return acceptCall(resending as never, runtime, call, offerer, signal);
  };
  expect(await accept(1)).toMatchObject({ record: { retriedAs: "1.2" } });
  expect(await accept(2)).toBeUndefined();
});
