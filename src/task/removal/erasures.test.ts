import { expect, test } from "vitest";
import { createMemoryStorage } from "../../store/memory/index.ts";
import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { ERASED_KEY, markErasure } from "./erasures.ts";

/** The store of a process that dies after its first commit. */
class Dying extends PassingStore {
  #isDead = false;

  override commit(parts: readonly Part[]) {
    if (this.#isDead) return Promise.reject(new Error("dead"));
    this.#isDead = true;
    return this.below.commit(parts);
  }

  override revoke(): Promise<void> {
    return Promise.reject(new Error("dead"));
  }
}

test("erasures: the marker is deleted even if its writer dies", async () => {
  const clock = createVirtualClock();
  const store = createMemoryStorage({ clock }).open();
  await markErasure(new Dying(store), "tenant:a").catch(() => {});
  expect(await store.get(ERASED_KEY)).toBeDefined();
  await clock.advance(61_000);
  expect(await store.get(ERASED_KEY)).toBeUndefined();
});
