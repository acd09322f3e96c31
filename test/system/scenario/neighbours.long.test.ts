import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { STEADY_BEAT } from "../../support/leases.ts";
import { scenarioStores } from "./stores.ts";
import { crash, tasks, work } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

describe.each(scenarioStores)("$name", ({ open }) => {
  test("a task that ends its process fails, and those that ran beside it succeed", async () => {
    await using store = await open();
    await using app = await createApp({ store: store.url, tasks, beat: STEADY_BEAT });
    app.createBeat().start();
    const log = join(store.directory, "log");
    await writeFile(log, "");
    const input = { log, ms: 2_000 };
    const before = await work.delayMany([input, input]);
    const culprit = await crash.delay();
    const neighbours = [...before, ...(await work.delayMany([input, input]))];
    const end = culprit.settle({ timeout: HANG_MS });
    const ended = end.then(() => "over" as const);
    for (;;) {
      await using worker = await WorkerChild.start(store.url, { concurrency: 5 }, { beat: false });
      if ((await Promise.race([worker.ended(), ended])) !== "over") {
        await worker.kill(app.store);
        continue;
      }
      const ends = await Promise.all(neighbours.map((each) => each.settle({ timeout: HANG_MS })));
      expect(ends.map(({ state }) => state)).toEqual(neighbours.map(() => "succeeded"));
      break;
    }
    expect(await end).toMatchObject({ state: "failed", error: { code: "WORKER_LOST" } });
  });
});
