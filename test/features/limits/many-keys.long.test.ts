import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

/** More keys than a worker knows the first tasks of. */
const KEYS = 20_500;

test("many keys: a task whose limit is free starts beside any number that wait", async () => {
  await using world = createWorld();
  const ran = new Set<number>();
  const bill = defineTask({
    name: "bill",
    limit: [
      { key: (customer: number) => `c${customer}`, running: 1 },
      { across: "bank", starts: "1000/100ms" },
    ],
    run: (customer) => void ran.add(customer),
  });
  const other = defineTask({ name: "other", limit: { running: 5 }, run: () => "here" });
  const app = await world.app([bill, other]);
  await world.drive(app.limits.pause("bank"));
  await bill.delayMany(Array.from({ length: KEYS }, (_, customer) => customer));
  await app.createWorker({ concurrency: 50 }).start();
  // Also one that comes later, and one beside the others' keys.
  expect(await world.drive((await other.delay()).result())).toBe("here");
  expect(await world.drive((await other.delay(undefined, { priority: 1 })).result())).toBe("here");
  expect(ran.size).toBe(0);
  await bill.delay(KEYS);
  await world.drive(app.limits.resume("bank"));
  await world.until(() => ran.size === KEYS + 1);
});
