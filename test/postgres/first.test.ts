/** The short check of PostgreSQL; the files beside it run with `npm test -- --all`. */
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../src/index.ts";
import { startPostgres } from "../support/postgres-server.ts";
import { begin } from "./support.ts";

test("PostgreSQL: a workflow runs exactly if its transaction commits", async () => {
  await using server = await startPostgres();
  const ship = defineTask({
    name: "ship",
    run: async (order: number, ctx) => `${await ctx.step("label", () => `label ${order}`)} sent`,
  });
  await using app = await createApp({ store: server.url, tasks: [ship], logger: false });
  await app.createWorker().start();
  await using kept = await begin(server.url);
  await using undone = await begin(server.url);
  const [first, second] = [await ship.delay(1, { tx: kept }), await ship.delay(2, { tx: undone })];
  const results = Promise.allSettled([first.result(), second.result()]);
  expect(await (await ship.delay(3)).result()).toBe("label 3 sent");
  expect(await app.tasks.get(first.id)).toBeUndefined();
  await kept.query("COMMIT");
  await undone.query("ROLLBACK");
  expect(await results).toMatchObject([
    { value: "label 1 sent" },
    { reason: { code: "TASK_NOT_FOUND", message: expect.stringContaining("rolled back") } },
  ]);
});
