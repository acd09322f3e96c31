/** What 0.9.0 left half-way finishes: a child's first end, and a routine error. */
import { expect, test } from "vitest";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay090 } from "./half-way-090-tasks.ts";
import { restore } from "./left-records.ts";

test("stored by 0.9.0: a parent keeps its child's first end, and a routine error posts nothing", async () => {
  await using world = createWorld(2);
  const before = await restore(world, "067bea87");
  expect(before).toEqual(["hotel is booked", "trip reports UNDO_FAILED", "hotel is released"]);
  await world.clock.advance("3m");
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const send: etask.AlertSender = ({ text }) => void did(text);
  const tasks = defineHalfWay090(etask, { did, isRepaired: true });
  const app = await world.app(tasks, { alerts: { send } });
  await world.drive(app.createWorker({ awake: 0 }).start());

  expect(await world.drive(app.tasks.handle("trip").result())).toBe("UNDO_FAILED");
  expect(await app.tasks.get("card")).toMatchObject({ state: "failed", error: { noAlert: true } });
  expect(effects).toEqual([]);
});
