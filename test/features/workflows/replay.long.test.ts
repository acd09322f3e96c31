import { expect, test } from "vitest";
import { chanceFor } from "../../../sim/engine/chance.ts";
import { defineFlows, type FlowInput, planStages, SIGNAL } from "../../../sim/world/flows.ts";
import { type Around, kindsOf, make } from "../../../sim/world/handlers.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const PACE = { work: 20, dawdle: 300, deaf: 500, late: 100, hang: 2_000 };
const PROGRAMS = 60;

/**
 * Programs that chance makes up are called from their beginning again and again, while they sleep
 * and after attempts that failed, and each call must be told what the one before was told.
 */
test("replay: whatever a program waits for, each call of it decides as the one before", async () => {
  const otherwise: string[] = [];
  using passed = noteEvents("etask:task:step-passed-by");
  let calls = 0;
  for (let seed = 1; seed <= PROGRAMS; seed += 1) {
    await using world = createWorld(seed);
    const { clock } = world;
    const chance = chanceFor(seed, "replay");
    const ledger = new Ledger();
    ledger.onOtherwise = (key, what) => otherwise.push(`seed ${seed}, ${key}: ${what}`);
    const around: Around = async (_input, ctx, work) => {
      if (ctx.name === "flow") calls += 1;
      await work();
      return { fence: 0, attempt: ctx.attempt };
    };
    const plain = kindsOf((input, ctx) =>
      around(input, ctx, () => make(input.moves[ctx.attempt - 1] ?? "succeed", ctx, clock, PACE)),
    );
    const hears = ledger.hears.bind(ledger);
    const flows = defineFlows(clock, around, hears, plain as BaseTask[]);
    const app = await world.app([...plain, ...flows]);
    // A handler may be called again after each step, or stay awake to the end.
    const awake = chance.pick([0, 0, 100, "1s", "5s", "1h"]);
    await app.createWorker({ concurrency: 4, awake }).start();
    const input: FlowInput = { n: seed, moves: [], stages: planStages(chance, { crowd: 0 }) };
    const handle = await app.tasks.enqueue("flow", input, { id: "f" });
    let ended = false;
    const end = handle.settle().then(() => {
      ended = true;
    });
    await world.until(async () => {
      const act = chance.pick([
        () => handle.reschedule("now"),
        () => handle.reschedule("now"),
        () => app.tasks.signal("f", SIGNAL, calls),
        () => clock.settle(),
      ]);
      // It runs, or has ended: then there is nothing to do.
      await act().catch(() => {});
      return ended;
    });
    await end;
  }
  expect(otherwise).toEqual([]);
  // The code is as it was.
  expect(passed.seen).toEqual([]);
  expect(calls).toBeGreaterThan(2 * PROGRAMS);
});
