import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { extent } from "../../support/extent.ts";
import { scenarioStores } from "./stores.ts";
import { rows, tasks } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

const COUNT = 10_000;
/** For a hang. It takes 20 s alone, and six times as long beside tests that only compute. */
const TIMEOUT_MS = 400_000;

test.each(extent(scenarioStores.slice(-1), scenarioStores))(
  "$name: a map of a query has a task for each row, although its worker is killed twice",
  { timeout: TIMEOUT_MS },
  async ({ open }) => {
    await using store = await open();
    const log = join(store.directory, "log");
    await writeFile(log, "");
    const app = await createApp({ store: store.url, tasks });
    await using others = await WorkerChild.start(store.url, { concurrency: 50 });
    const handle = await rows.delay({ log, count: COUNT, open: COUNT / 4 });
    const flows = { queues: ["flows"] };
    for (const done of [100, COUNT / 2]) {
      await using worker = await WorkerChild.start(store.url, flows, { beat: false });
      await others.seen("etask:task:finished", done);
      await worker.kill(app.store);
    }
    await using _last = await WorkerChild.start(store.url, flows, { beat: false });
    expect(await handle.result({ timeout: TIMEOUT_MS })).toBe(COUNT);
    const noted = (await readFile(log, "utf8")).trimEnd().split("\n");
    expect(noted).toHaveLength(COUNT);
    expect(new Set(noted).size).toBe(COUNT);
    await app.close();
  },
);
