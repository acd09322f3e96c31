/** What 0.10.0 left half-way finishes: numbered steps, and BullMQ's jobs. */
import { expect, test } from "vitest";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay0100, processor0100 } from "./half-way-0100-tasks.ts";
import { restore } from "./left-records.ts";

test("stored by 0.10.0: a loop goes on, and each job and scheduler runs once", async () => {
  await using world = createWorld(2);
  const { clock, drive } = world;
  const before = await restore(world, "1ac0ec46");
  expect(before).toEqual(["sent to ada", "noted ada", "sent to bob", "noted bob", "done for ada"]);
  await clock.advance("42m");
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const app = await world.app(defineHalfWay0100(etask, did));
  await drive(app.createWorker({ awake: 0 }).start());
  const queue = new Queue("mail", { app });
  const worker = new Worker("mail", processor0100(did), { app });
  await clock.advance("80m");

  const notes = await drive(app.tasks.handle("letters").result());
  expect(notes).toBe("noted ada,noted bob,noted cyd");
  expect(effects).toEqual([
    "waiting for dan",
    "flaky for cyd",
    "delayed for eve",
    "sent to cyd",
    "noted cyd",
    "digest for all",
  ]);
  expect(await drive(queue.getJob("done"))).toMatchObject({ returnvalue: "done for ada" });
  expect(await drive(queue.getFailed())).toMatchObject([
    { id: "failed", failedReason: "The mailbox is full." },
  ]);
  await drive(Promise.all([worker.close(), queue.close()]));
});
