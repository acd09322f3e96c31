/** What 0.5.0 left half-way finishes without repeating a step. */
import { expect, test } from "vitest";
import * as agents from "../../../src/ai/index.ts";
import { answerApproval, approvalChunks } from "../../../src/dashboard/feed/approval.ts";
import * as etask from "../../../src/index.ts";
import { LARGE_LIMITS } from "../../../src/store/limits.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay050 } from "./half-way-050-tasks.ts";
import { restore } from "./left-records.ts";

async function openLeft() {
  const world = createWorld(2, LARGE_LIMITS);
  const effects = [...(await restore(world, "cfc0747b")), "upgrade"];
  await world.clock.advance("10s");
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const tasks = defineHalfWay050({ ...etask, ...agents }, { did, isRepaired: true });
  const app = await world.app(tasks, { payloadBytesMax: 2 ** 21 });
  await world.drive(app.createWorker().start());
  return {
    world,
    app,
    result: (id: string) => world.drive(app.tasks.handle(id).result()),
    effectsOf: (name: string) => effects.filter((it) => it === "upgrade" || it.startsWith(name)),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test("stored by 0.5.0: a hook is retried, and a task that fails later gets one", async () => {
  await using left = await openLeft();
  await left.world.clock.advance("1m");
  expect(left.effectsOf("hook")).toEqual([
    "upgrade",
    "hook of May: no data",
    "hook of June: no data",
  ]);
});

test("stored by 0.5.0: a task waits for the undo of the one that it has replaced", async () => {
  await using left = await openLeft();
  await left.result("final");
  expect(await left.app.tasks.get("draft")).toMatchObject({ state: "cancelled" });
  expect(left.effectsOf("post")).toEqual([
    "post reserves draft",
    "upgrade",
    "post frees draft",
    "post reserves final",
    "post publishes final",
  ]);
});

test("stored by 0.5.0: a large input and a step's large result are intact", async () => {
  await using left = await openLeft();
  expect(await left.result("large")).toBe(true);
  expect(left.effectsOf("large")).toEqual(["large copies", "upgrade"]);
});

test("stored by 0.5.0: a chat continues after its approval", async () => {
  await using left = await openLeft();
  const { app, world } = left;
  const [request] = await world.drive(approvalChunks(app, "chat"));
  const approval = { id: `${request?.approvalId}`, approved: true };
  expect(await world.drive(answerApproval(app, "chat", approval))).toBe("accepted");
  await left.result("chat");
  expect(left.effectsOf("chat")).toEqual(["chat asks", "upgrade", "chat mails", "chat answers"]);
});
