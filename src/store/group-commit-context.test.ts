import { AsyncLocalStorage } from "node:async_hooks";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../base/time/clock.ts";
import { createGroupCommitStore } from "./group-commit-store.ts";
import { openMemoryStore } from "./memory/index.ts";
import { type Part, put } from "./part.ts";
import { PassingStore } from "./passing-store.ts";

test("group commit: with keepsContexts, a queued call is sent in its own context", async () => {
  const user = new AsyncLocalStorage<string>();
  onTestFinished(() => user.disable());
  const senders: unknown[] = [];
  class NotingStore extends PassingStore {
    override commit(parts: readonly Part[]) {
      senders.push(user.getStore());
      return super.commit(parts);
    }
  }
  const clock = systemClock;
  const below = new NotingStore(await openMemoryStore({ clock }));
  await using store = createGroupCommitStore(below, { clock, keepsContexts: true });
  const write = () => store.commit([{ guards: [], writes: [put("same", Uint8Array.of(1))] }]);
  await Promise.all([user.run("anna", write), user.run("bob", write), write()]);
  expect(senders).toEqual(["anna", "bob", undefined]);
});
