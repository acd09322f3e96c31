/** What `why`, `doctor` and the lists say of a killed worker whose lease has not expired yet. */
import { expect, test } from "vitest";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { WORKERS } from "../../../src/dashboard/views/workers.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { defineTask } from "../../../src/index.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { createWorld, type World } from "../../support/world.ts";

async function setup(world: World, leaseTtl: number, atMostOnce = false) {
  const task = defineTask({
    name: "report",
    limit: { running: 1 },
    warnAfter: "50s",
    atMostOnce,
    run: (_: number, ctx) => world.clock.sleep(600_000, ctx.signal),
  });
  const { cutOff } = await startMortalWorker(world, [task], { leaseTtl });
  const app = await world.app([task]);
  const running = await world.drive(task.delay(1));
  const waiting = await world.drive(task.delay(2));
  await world.clock.advance(1_000);
  const why = async ({ id }: { id: string }) => (await world.drive(app.tasks.why(id))).reasons[0];
  const doctor = async () => {
    const findings: Finding[] = [];
    for await (const each of examineWork(app, "memory:", world.clock)) findings.push(each);
    return findings;
  };
  return { app, running, waiting, cutOff, why, doctor };
}

test("silent worker: after half a lease, why and doctor say so, and advise no cancel", async () => {
  await using world = createWorld();
  const { running, waiting, cutOff, why, doctor } = await setup(world, 120_000);
  cutOff();
  await world.clock.advance(55_000);
  expect(await why(running)).toMatchObject({ code: "running" });
  expect(await why(waiting)).toMatchObject({ hint: expect.stringContaining("cancel it") });
  expect(JSON.stringify(await doctor())).toContain("1 live worker");

  await world.clock.advance(14_000);
  expect(await why(running)).toMatchObject({ code: "worker-silent", remedy: "etask doctor" });
  expect((await why(running)).text).toMatch(/for 70s.* returns to its queue in about (49|50)s/);
  expect(await why(waiting)).toMatchObject({ code: "limit", remedy: "etask doctor" });
  const findings = await doctor();
  const silent = findings.find(({ code }) => code === "worker-silent");
  expect(silent?.message).toMatch(/for 70s.* released in about (49|50)s/);
  expect(JSON.stringify(findings)).not.toMatch(/1 live worker|none without a worker|tasks cancel/);
});

test("silent worker: once its lease has expired, why still advises no cancel", async () => {
  await using world = createWorld();
  const { running, waiting, cutOff, app } = await setup(world, 15_000);
  await world.clock.advance(60_000);
  cutOff();
  await world.clock.advance(20_000);
  const { reasons } = await world.drive(app.tasks.why(waiting.id));
  expect(JSON.stringify(reasons)).toContain(`${running.id}, whose worker is gone`);
  expect(JSON.stringify(reasons)).not.toContain("cancel");
});

test("silent worker: the list of workers and the dashboard say so", async () => {
  await using world = createWorld();
  const { app, cutOff } = await setup(world, 120_000);
  const viewer = new ViewCache(app, world.clock);
  const visitor = { rights: new Set(["read"] as const), user: undefined };
  const request = { name: "workers", view: WORKERS, visitor, query: new URLSearchParams() };
  const page = async () => JSON.stringify(await world.drive(viewer.follow(request)));
  const listed = async () => (await world.drive(app.workers.list())).items[0];
  cutOff();
  await world.clock.advance(55_000);
  expect(await listed()).not.toHaveProperty("silent");
  expect(await page()).not.toContain("silent");

  await world.clock.advance(14_000);
  const notice = /has not renewed its lease for 70s.* released in about (49|50)s/;
  expect((await listed())?.silent).toMatch(notice);
  expect(await page()).toMatch(notice);
});

test("silent worker: with a short lease and atMostOnce, why promises no second run", async () => {
  await using world = createWorld();
  const { running, waiting, cutOff, why } = await setup(world, 15_000, true);
  cutOff();
  await world.clock.advance(8_000);
  expect((await why(running)).text).toContain("fails with an unknown outcome");
  expect((await why(waiting)).text).toContain("has not renewed its lease");
  expect((await why(waiting)).limit?.more).toBeUndefined();
});

test("silent worker: one that renews its lease is never reported", async () => {
  await using world = createWorld();
  const { running, why } = await setup(world, 15_000);
  for (let second = 0; second < 20; second += 1) {
    await world.clock.advance(1_000);
    expect(await why(running)).toMatchObject({ code: "running" });
  }
});
