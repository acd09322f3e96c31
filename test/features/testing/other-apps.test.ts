import { expect, test, vi } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

test("testApp: another app that opens during the test posts no alerts", async () => {
  const send = vi.fn();
  const broken = defineTask({ name: "broken", run: () => Promise.reject(new Error("no")) });
  await using t = await testApp({ tasks: [], logger: false });
  const options = { store: "embedded:never-opened", tasks: [broken], alerts: { send } };
  const other = await createApp(options);
  await other.createWorker().start();
  const task = await broken.delay(undefined);
  await t.clock.advance(300_000);
  expect(await task.state()).toMatchObject({ state: "failed" });
  expect(send).not.toHaveBeenCalled();
});
