/** What 0.6.0 left half-way in a restored store finishes, and keeps its idempotency keys. */
import { expect, test } from "vitest";
import * as agents from "../../../src/ai/index.ts";
import { RestoredStore } from "../../../src/app/restore/restored.ts";
import { reviewLoss } from "../../../src/app/restore/review.ts";
import { answerApproval, approvalChunks } from "../../../src/dashboard/feed/approval.ts";
import * as etask from "../../../src/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay060 } from "./half-way-060-tasks.ts";
import { restore } from "./left-records.ts";

async function openLeft() {
  const world = createWorld(2);
  const effects = [...(await restore(world, "7ab7035f")), "upgrade"];
  await world.clock.advance("10s");
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const app = await world.app(defineHalfWay060({ ...etask, ...agents }, { did, isRepaired: true }));
  await world.drive(app.createWorker({ queues: ["default", "disk"] }).start());
  return {
    world,
    app,
    resume: () => world.drive(new RestoredStore(world.store, world).resumeQueues()),
    result: (id: string) => world.drive(app.tasks.handle(id).result()),
    effectsOf: (name: string) => effects.filter((it) => it === "upgrade" || it.startsWith(name)),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test("stored by 0.6.0: a restored store stays paused until its review ends", async () => {
  await using left = await openLeft();
  const { store, clock, drive } = left.world;
  const codes = async () => (await drive(diagnose(store, clock))).map(({ code }) => code);
  await clock.advance("5s");
  expect(await codes()).toContain("store-restored");
  const reviewed = [];
  for await (const page of (await reviewLoss(store))?.pages ?? []) reviewed.push(...page);
  expect(reviewed.filter((it) => it.atMostOnce === "yes")).toMatchObject([{ id: "format" }]);
  expect(left.effectsOf("format")).toEqual(["upgrade"]);
  await left.resume();
  expect(await left.result("format")).toBe("format sdb");
  expect(await codes()).not.toContain("store-restored");
});

test("stored by 0.6.0: a child, a lost child and a hook keep their idempotency keys", async () => {
  await using left = await openLeft();
  await left.resume();
  await left.world.clock.advance("1m");
  for (const name of ["charge order", "charge renewal", "hook of 404"]) {
    const [before, upgrade, after] = left.effectsOf(name).slice(-3);
    expect([upgrade, after], name).toEqual(["upgrade", before]);
  }
  expect(left.effectsOf("order")).toEqual(["order reserves", "upgrade", "order ships"]);
});

test("stored by 0.6.0: a deferred task waits for the undo of the one that it replaces", async () => {
  await using left = await openLeft();
  await left.resume();
  await left.result("final");
  expect(left.effectsOf("post")).toEqual([
    "post reserves draft",
    "post frees draft",
    "upgrade",
    "post frees draft",
    "post reserves final",
    "post publishes final",
  ]);
});

test("stored by 0.6.0: an approved tool runs with the input that was shown", async () => {
  await using left = await openLeft();
  const { app, world } = left;
  await left.resume();
  const [request] = await world.drive(approvalChunks(app, "chat"));
  const approval = { id: `${request?.approvalId}`, approved: true };
  expect(await world.drive(answerApproval(app, "chat", approval))).toBe("accepted");
  await left.result("chat");
  expect(left.effectsOf("chat")).toEqual([
    "chat asks",
    "upgrade",
    "chat mails Ada",
    "chat answers",
  ]);
});
