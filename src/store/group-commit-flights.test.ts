import { expect, test } from "vitest";
import { systemClock } from "../base/time/clock.ts";
import { createGroupCommitStore } from "./group-commit-store.ts";
import { COMMIT_PARTS_MAX } from "./limits.ts";
import { openMemoryStore } from "./memory/index.ts";
import { type Part, put } from "./part.ts";
import { PassingStore } from "./passing-store.ts";

/** Records the number of parts of each commit, and holds back all answers until told otherwise. */
class SlowStore extends PassingStore {
  readonly sent: number[] = [];
  readonly gate = Promise.withResolvers<void>();

  override async commit(parts: readonly Part[]) {
    this.sent.push(parts.length);
    await this.gate.promise;
    return this.below.commit(parts);
  }
}

test("group commit: beside four in flight only full ones go", async () => {
  const slow = new SlowStore(openMemoryStore());
  await using store = createGroupCommitStore(slow, { clock: systemClock, flightsMax: 6 });
  const calls: Promise<unknown>[] = [];
  const sentAfter = async (count: number) => {
    for (let left = count; left > 0; left -= 1) {
      const key = `k${calls.length}`;
      calls.push(store.commit([{ guards: [], writes: [put(key, Buffer.from("1"))] }]));
    }
    await new Promise((resolve) => setImmediate(resolve));
    return slow.sent;
  };
  for (const count of [1, 1, 32]) await sentAfter(count);
  expect(await sentAfter(32)).toEqual([1, 1, 32, 32]);
  expect(await sentAfter(COMMIT_PARTS_MAX - 1)).toEqual([1, 1, 32, 32]);
  expect(await sentAfter(1)).toEqual([1, 1, 32, 32, COMMIT_PARTS_MAX]);
  slow.gate.resolve();
  await Promise.all(calls);
});
