import { expect, test } from "vitest";
import { InvalidCommitError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

test("a take that was applied, but whose repetition is refused, leaves no task behind", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const work = defineTask({ name: "work", run: (_: undefined, { id }) => void ran.push(id) });
  const { app, store } = await troubledApp(world, [work]);
  for (const id of ["a", "b"]) await world.drive(work.delay(undefined, { id }));
  store.trouble = (parts) => {
    if (!writtenKeys(parts).includes("task/a#state")) return undefined;
    store.trouble = undefined;
    return { at: "after", error: new InvalidCommitError("The commit reads too much.") };
  };
  await app.createWorker().start();
  await world.clock.advance(20_000);
  expect(store.trouble).toBeUndefined();
  expect(ran.sort()).toEqual(["a", "b"]);
});
