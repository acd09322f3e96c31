/** `redact` also covers the copies of an input that a hook or a canvas holds. */
import { expect, test } from "vitest";
import { chain, each } from "../../../src/canvas/index.ts";
import { createClient } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/index.ts";
import { serveDashboard } from "./support.ts";

const ORDER = { card: "4111111111111111" };

const byName: Redact = (task) => (task.name === "charge" ? { ...task, input: "hidden" } : task);
const byField: Redact = (task) => {
  delete Object(task.input).card;
  return task;
};

test.each([byName, byField])("a hook and a canvas hide their copies, case %#", async (redact) => {
  const charge = defineTask({
    name: "charge",
    run: (_order: typeof ORDER) => Promise.reject(new Error("Declined.")),
    onFailed() {},
  });
  const greet = defineTask({ name: "greet", run: (_name: string) => {} });
  await using served = await serveDashboard([charge, greet], { redact });
  await served.app.createWorker().start();
  const handles = [
    await charge.delay(ORDER),
    await chain(charge, charge as never).delay(ORDER),
    await each(charge).delay([ORDER]),
    await each(greet).delay(["Ada"]),
  ];
  await Promise.all(handles.map((handle) => handle.settle()));
  const { items } = await served.app.tasks.list();
  expect(items.map(({ name }) => name)).toContain("etask.onFailed.charge");
  const client = createClient({ url: served.url });
  const seen = await Promise.all(items.map(({ id }) => client.call("tasks.get", { id })));
  expect(JSON.stringify(seen)).not.toContain(ORDER.card);
  expect(JSON.stringify(seen)).toContain('["Ada"]');
});
