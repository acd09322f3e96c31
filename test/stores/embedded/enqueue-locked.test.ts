import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { makeDirectory } from "./directory.ts";
import { Program } from "./processes.ts";

test("embedded store: who gives up on a locked one asks again, and the task is made once", async () => {
  await using folder = await makeDirectory();
  const task = defineTask({ name: "double", run: (n: number) => 2 * n });
  await using app = await createApp({
    store: `embedded:${folder.directory}`,
    tasks: [task],
    logger: false,
  });
  await using holder = new Program("hold", folder.directory, "600000");
  await holder.said(1);
  const error = await task.delay(21, {}, { timeout: "100ms" }).catch((thrown) => thrown);
  expect(error).toMatchObject({ code: "STORE_UNAVAILABLE", applied: "unknown" });
  await holder.kill();
  const again = await task.delay(21, { id: error.id });
  expect(again.id).toBe(error.id);
  expect((await app.tasks.list()).items.map(({ id }) => id)).toEqual([error.id]);
});
