import { expect, test } from "vitest";
import { openMemoryStore } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";

test("the store in memory copies a value, also from a Buffer", async () => {
  await using store = await openMemoryStore();
  const buffer = Buffer.from([1]);
  await store.commit([{ guards: [], writes: [put("a", buffer)] }]);
  buffer.fill(2);
  expect((await store.get("a"))?.value[0]).toBe(1);
});
