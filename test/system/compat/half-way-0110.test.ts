/** What 0.11.0 left half-way finishes: notes of enqueues, and entries under `ran/`. */
import { expect, test } from "vitest";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay0110 } from "./half-way-0110-tasks.ts";
import { restore } from "./left-records.ts";

test("stored by 0.11.0: neither a replay nor a call by name repeats a task", async () => {
  await using world = createWorld(2);
  const { clock, drive } = world;
  const before = await restore(world, "f55847ae");
  expect(before.toSorted()).toEqual(["receipt", "synced ada"]);
  await clock.advance("11m");
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const app = await world.app(defineHalfWay0110(etask, did));
  await drive(app.createWorker({ awake: 0 }).start());
  await clock.advance("1h");

  expect(await drive(app.tasks.handle("again").result())).toBe("synced ada");
  expect(await drive(app.tasks.handle("order").result())).toBe("ships after receipt");
  expect(effects).toEqual(["ships after receipt"]);
});
