/** The hook of a call from SQL that is refused after its commit. */
import { expect, test } from "vitest";
import { encodeJson } from "../../../src/base/values/json.ts";
import { defineTask } from "../../../src/index.ts";
import { REQUEST_PREFIX, type StoreInbox } from "../../../src/store/inbox.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { testInbox } from "../../../src/testing/test-inbox.ts";
import { createWorld } from "../../support/world.ts";

/** A store that has requests, as PostgreSQL does. */
class RequestStore extends PassingStore {
  override get inbox(): StoreInbox {
    const requests = { takeIn: async () => {} } as unknown as StoreInbox["requests"];
    return { ...testInbox(this.below), requests };
  }
}

test("onFailed: runs for a call that is refused before the definitions are published", async () => {
  await using world = createWorld();
  const messages: string[] = [];
  const alarm = defineTask({
    name: "alarm",
    run: () => {},
    onFailed: ({ error }) => messages.push(error.message),
  });
  const app = await world.app([alarm], { decorate: (store) => new RequestStore(store) });
  // The SQL functions of 0.5.0 store "always" without having checked the caller's rights.
  const options = { unique: { key: "k", replace: "always" } };
  const call = { op: "enqueue", id: "a", name: "alarm", at: world.clock.now(), options, sql: {} };
  const writes = [put(`${REQUEST_PREFIX}1.1.1#a`, encodeJson(call))];
  await app.store.commit([{ guards: [], writes }]);

  const worker = app.createWorker();
  await world.until(async () => (await app.tasks.get("a"))?.state === "failed");
  expect((await app.tasks.get("a"))?.hook).toBeDefined();
  await worker.start();
  await world.until(() => messages.length > 0);
  expect(messages).toEqual([expect.stringContaining("had at the call. Repeat the call.")]);
});
