/**
 * To a process whose clock is behind, every correct record seems to come from the future. It must
 * leave them alone: once its clock is corrected, whatever it had moved would happen early.
 */
import { expect, test } from "vitest";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createScheduleWorld } from "../../support/schedules.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** An app with the right time and one whose clock is two hours behind; neither has a Beat. */
async function setup(tasks: Parameters<ReturnType<typeof createWorld>["app"]>[0] = []) {
  const world = createWorld();
  const clock = createWrongClock(world.clock, -2 * HOUR);
  const behind = await world.app(tasks, { clock, beat: false });
  const app = await world.app(tasks, { beat: false });
  const correctClock = async () => {
    clock.skewMs = 0;
    // A Beat stops leading for a minute when its clock jumps ahead.
    await world.clock.advance(3 * MINUTE);
  };
  return {
    world,
    behind,
    app,
    correctClock,
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

test("clock behind: a Beat starts no task early, and expires none", async () => {
  await using s = await setup();
  const later = await s.world.drive(s.app.tasks.enqueue("work", 1, { in: "1h" }));
  const expires = await s.world.drive(s.app.tasks.enqueue("work", 2, { expiresIn: "1h" }));
  const states = () => s.world.drive(Promise.all([later.state(), expires.state()]));
  const before = await states();
  s.behind.createBeat().start();
  await s.world.clock.advance(MINUTE);
  await s.correctClock();
  expect(await states()).toEqual(before);
});

test("clock behind: a worker shortens no sleep, timeout or snooze of a workflow", async () => {
  const poke = defineSignal("poke");
  const again = defineSignal("again");
  const never = defineSignal("never");
  const over: string[] = [];
  let calls = 0;
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      Promise.all([
        ctx.sleep("pause", "1h").then(() => over.push("sleep")),
        ctx.waitFor(never, { timeout: "1h" }).then(() => over.push("timeout")),
        ctx.step("poll", () => {
          calls += 1;
          return calls === 1 ? snooze("1h") : over.push("snooze");
        }),
        ctx.waitFor(poke).then(() => ctx.waitFor(again)),
      ]),
  });
  await using s = await setup([flow]);
  const first = s.app.createWorker();
  await s.world.drive(first.start());
  const handle = await s.world.drive(s.app.tasks.enqueue("flow", undefined));
  await s.world.clock.advance(5_000);
  await s.world.drive(first.stop());
  await s.world.drive(s.behind.createWorker().start());
  await s.world.drive(handle.signal(poke));
  await s.world.clock.advance(MINUTE);
  s.app.createBeat().start();
  await s.correctClock();
  await s.world.drive(handle.signal(again));
  await s.world.clock.advance(5_000);
  expect(over).toEqual([]);
  await s.world.clock.leap(HOUR);
  await s.world.drive(handle.result());
  expect(over.toSorted()).toEqual(["sleep", "snooze", "timeout"]);
});

test.each(["pause", "rate"])("clock behind: the %s of a limit stays in force", async (kind) => {
  const limit = { across: "api", starts: kind === "rate" ? "1/1h" : "100/1s" };
  let starts = 0;
  const task = defineTask({ name: "call", limit, run: () => (starts += 1) });
  await using s = await setup([task]);
  const first = s.app.createWorker();
  await s.world.drive(first.start());
  await s.world.drive((await s.world.drive(s.app.tasks.enqueue("call", undefined))).result());
  await s.world.drive(first.stop());
  if (kind === "pause") await s.world.drive(s.app.limits.pause("api", "1h"));
  await s.world.drive(s.app.tasks.enqueue("call", undefined));
  s.behind.createBeat().start();
  await s.world.drive(s.behind.createWorker().start());
  await s.world.clock.advance(MINUTE);
  await s.correctClock();
  expect(starts).toBe(1);
});

test.each(["1h", "365d"] as const)("clock behind: a throttle of %s holds", async (per) => {
  await using s = await setup();
  const call = (app: typeof s.app) =>
    s.world.drive(app.tasks.enqueue("ping", 1, { throttle: { key: "a", per } }));
  await call(s.app);
  expect(await call(s.behind)).toMatchObject({ created: false });
  expect(await call(s.app)).toMatchObject({ created: false });
});

test("clock behind: a call does not bring a debounced task forward", async () => {
  await using s = await setup();
  const options = { debounce: { key: "a", wait: "10m", maxWait: "1h" }, expiresIn: "20m" } as const;
  const first = await s.world.drive(s.app.tasks.enqueue("ping", 1, options));
  const { dueAt, expiresAt } = await s.world.drive(first.state());
  await s.world.drive(s.behind.tasks.enqueue("ping", 2, options));
  expect(await s.world.drive(first.state())).toMatchObject({ input: 2, dueAt, expiresAt });
});

test("clock behind: a schedule does not run for an instant before it existed", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "1h", catchUp: "last" });
  const clock = createWrongClock(world.clock, -2 * HOUR);
  bundle.tick({ clock });
  await world.clock.advance(5_000);
  clock.skewMs = 0;
  await world.clock.advance(5_000);
  expect(bundle.ticked("s")).toEqual([]);
});

test("clock behind: a buffered run still waits for a run that will be retried", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "10s", overlap: "bufferOne" });
  const clock = createWrongClock(world.clock);
  bundle.tick({ clock });
  await world.clock.advance(11_000);
  await world.drive(app.tasks.handle(bundle.idAt("s", 10)).reschedule({ in: "1h" }));
  await world.clock.advance(10_000);
  clock.skewMs = -2 * HOUR;
  await world.clock.advance(5_000);
  expect(bundle.ticked("s")).toEqual([10]);
});
