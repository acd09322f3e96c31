/**
 * An app that uses no event, digest, webhook or paused type pays nothing for them. The figures are
 * those of etask without these features, so a further key, guard, field or read changes one.
 */
import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { createFleet, type Fleet, type Member } from "../../system/cost/fleet.ts";

const INPUT = { payload: "x" };

async function costOf({ world }: Fleet, { meter }: Member, act: () => Promise<unknown>) {
  meter.take();
  await world.drive(act());
  await world.clock.advance(100);
  const { commits, operations, bytes, reads } = meter.take();
  return { commits, operations, bytes, reads };
}

test("a producer's calls cost what they do without these features", async () => {
  await using fleet = createFleet();
  const payment = defineSignal<string>("payment");
  const plan = defineTask({ name: "plan", run: (_: null, ctx) => ctx.waitFor(payment) });
  const member = await fleet.join({ tasks: [plan] });
  const { app, task } = member;
  const debounce = { key: "k", wait: "1h" } as const;
  const calls = {
    first: () => task.delay(INPUT),
    enqueue: () => task.delay(INPUT),
    tagged: () => plan.delay(null, { id: "anna", tags: ["customer:anna"] }),
    signal: () => app.tasks.signal("anna", payment, "paid"),
    cancel: () => app.tasks.cancel("anna"),
    debounce: () => task.delay(INPUT, { debounce }),
    debounceAgain: () => task.delay(INPUT, { debounce }),
  };
  const costs: string[] = [];
  for (const [name, call] of Object.entries(calls)) {
    const counts = Object.entries(await costOf(fleet, member, call));
    costs.push(`${name}: ${counts.map(([unit, count]) => `${count} ${unit}`).join(", ")}`);
  }
  expect(costs).toMatchInlineSnapshot(`
    [
      "first: 1 commits, 6 operations, 373 bytes, 0 reads",
      "enqueue: 1 commits, 5 operations, 349 bytes, 0 reads",
      "tagged: 1 commits, 9 operations, 617 bytes, 0 reads",
      "signal: 1 commits, 6 operations, 195 bytes, 1 reads",
      "cancel: 1 commits, 7 operations, 359 bytes, 2 reads",
      "debounce: 1 commits, 11 operations, 722 bytes, 0 reads",
      "debounceAgain: 2 commits, 18 operations, 1454 bytes, 1 reads",
    ]
  `);
});

// Nobody can list the queues of the second, so its takes are guarded by the paused types.
test.each([
  { queues: ["default"], guards: 0 },
  { queues: "*", guards: 1 },
] as const)("a task on a worker of $queues has $guards further guards", async (worker) => {
  await using fleet = createFleet();
  const parts: Part[] = [];
  const member = await fleet.join({ counts: (part) => parts.push(part) > 0 });
  await fleet.world.drive(member.app.createWorker({ queues: worker.queues }).start());
  const run = () => member.task.delay(INPUT);
  // The first task of a process also writes and reads what it then remembers.
  await costOf(fleet, member, run);
  parts.length = 0;
  expect(await costOf(fleet, member, run)).toMatchObject({ commits: 2, bytes: 950, reads: 0 });
  // By key, because tests copy guards to count them, and a part then has some of them twice.
  const guarded = parts.flatMap(({ guards }) => [...new Set(guards.map(({ key }) => key))]);
  expect(guarded).toHaveLength(8 + worker.guards);
  expect(parts.flatMap(({ writes }) => writes)).toHaveLength(7);
});
