/** How long an outage of the store a lease bridges, and what etask says about a longer one. */
import { expect, test } from "vitest";
import { logEvents } from "../../../src/base/events/event-log.ts";
import { findStrandedTasks } from "../../../src/beat/stranded-tasks.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Starts a worker with one running handler. */
async function startHandler(world: World, leaseTtl: "15s" | "2m", atMostOnce = false) {
  const { task, calls } = defineHeldTask<number>("held", { atMostOnce });
  const { app, store } = await troubledApp(world, [task]);
  await app.createWorker({ leaseTtl }).start();
  const { id } = await task.delay(1);
  await world.until(() => calls.length === 1);
  const outage = async (ms: number) => {
    store.away = true;
    await world.clock.advance(ms);
    store.away = false;
  };
  return { app, id, outage, signal: calls[0]?.ctx.signal };
}

test.for([1_000, 20_000, 39_900])(
  "outage: half a lease aborts nothing, if it begins %i ms after a renewal",
  async (afterMs) => {
    await using world = createWorld();
    const { outage, signal } = await startHandler(world, "2m");
    await world.clock.advance(afterMs);
    await outage(60_000);
    await world.clock.advance(120_000);
    expect(signal?.aborted).toBe(false);
  },
);

test("outage: the log of an abort names the outage's length, and leaseTtl", async () => {
  await using world = createWorld();
  const { outage, signal } = await startHandler(world, "15s");
  const errors: string[] = [];
  const endLog = logEvents({ warn: () => {}, error: (text) => void errors.push(text) });
  await outage(20_000).finally(endLog);
  expect(signal?.aborted).toBe(true);
  expect(errors).toContainEqual(
    expect.stringMatching(/lost its lease after 13s without .* leaseTtl \(--lease-ttl\) from 15s/),
  );
});

test("outage: why, doctor and repair take a reclaimed task for running", async () => {
  await using world = createWorld();
  const { app, id, outage, signal } = await startHandler(world, "15s", true);
  await outage(20_000);
  await world.clock.advance(60_000);
  expect(signal?.aborted).toBe(false);
  const { reasons } = await world.drive(app.tasks.why(id));
  expect(reasons).toMatchObject([
    { code: "running", text: expect.stringContaining("lost its lease and has reclaimed it") },
  ]);
  const doctor = async () => {
    const findings: Finding[] = [];
    for await (const each of examineWork(app, "memory:", world.clock)) findings.push(each);
    return findings.filter(({ check }) => check === "running" || check === "workers");
  };
  expect((await world.drive(doctor())).map(({ level }) => level)).toEqual(["ok", "ok"]);
  expect((await findStrandedTasks(world.store, world.clock.now())).orphans).toEqual([]);
});

test("outage: why promises no requeue of an atMostOnce task that is not reclaimed yet", async () => {
  await using world = createWorld();
  const { id, outage } = await startHandler(world, "15s", true);
  const reader = await world.app([], { beat: false });
  await outage(20_000);
  const { reasons } = await reader.tasks.why(id);
  expect(reasons[0].text).toMatch(/is gone\. It has atMostOnce, so it fails unless/);
});

test("outage: an atMostOnce task whose worker never returns does not begin again", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held", { atMostOnce: true });
  const holder = await startMortalWorker(world, [task]);
  const { id } = await task.delay(1);
  await world.until(() => calls.length === 1);
  const { app, store } = await troubledApp(world, [task]);
  await world.drive(app.createWorker({ leaseTtl: "5s" }).start());
  holder.cutOff();
  store.away = true;
  await world.clock.advance("20s");
  store.away = false;
  await world.clock.advance("3m");
  expect(calls).toHaveLength(1);
  expect(await app.tasks.get(id)).toMatchObject({
    state: "failed",
    error: { code: "OUTCOME_UNKNOWN" },
  });
});
