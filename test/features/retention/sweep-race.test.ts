import { expect, test } from "vitest";
import { decodeJson, encodeJson } from "../../../src/base/values/json.ts";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import { defineTask } from "../../../src/index.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { createWorld } from "../../support/world.ts";

const STATE = taskKey("w", "state");

/** Retries the task just before it is deleted, like a version that ignores its expire entry. */
class RetryingStore extends PassingStore {
  override async commit(parts: readonly Part[]) {
    const deletesTask = parts.some(({ writes }) => writes.some(({ key }) => key === STATE));
    const entry = deletesTask ? await this.below.get(STATE) : undefined;
    if (entry) {
      const pending = encodeJson({ ...Object(decodeJson(entry.value)), state: "pending" });
      await this.below.commit([{ guards: [], writes: [put(STATE, pending)] }]);
    }
    return this.below.commit(parts);
  }
}

test("sweep: a large workflow stays if an old version retries it during its removal", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(count: number, ctx) {
      for (let n = 0; n < count; n += 1) await ctx.step(`s${n}`, () => n);
    },
  });
  const app = await world.app([flow], { beat: false });
  await app.createWorker().start();
  await world.drive((await flow.delay(40, { id: "w" })).result());
  const { entries } = await world.store.range(prefixRange("expire/"));
  const { signal } = new AbortController();
  await world.drive(sweepEntries(new RetryingStore(world.store), world, entries, signal));
  expect(await app.tasks.get("w")).toMatchObject({ state: "pending" });
});
