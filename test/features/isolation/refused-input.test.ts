import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { noteEvents } from "../../support/events.ts";
import { derived } from "./compiled-tasks.ts";

test("isolation: an input that a runner refuses waits only while releases differ", async () => {
  const storage = createMemoryStorage();
  await using producer = await createApp({ store: storage.open(), tasks: [], logger: false });
  await using app = await createApp({ store: storage.open(), tasks: [derived], logger: false });
  using ends = noteEvents("etask:task:finished");
  const old = app.createWorker({ release: "1" });
  await old.start();
  await app.createWorker({ release: "2" }).start();
  const handle = await producer.tasks.enqueue(derived.name, { words: 7 });
  expect(await ends.wait()).toMatchObject([{ state: "snoozed" }]);
  await old.stop();
  await handle.settle();
  expect(await producer.tasks.get(handle.id)).toMatchObject({
    attempt: 1,
    reason: "invalid",
    error: { code: "INVALID_INPUT" },
  });
});
