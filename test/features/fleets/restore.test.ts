/** What agents do when their store goes back in time. */
import { describe, expect, test, vi } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { type AgentOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { readLoss } from "../../../src/task/processes/loss-record.ts";
import { listLiveAgents } from "../../../src/task/read/live-agents.ts";
import { type Restore, restorable } from "../../support/restorable.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const LONG = { tags: "long" };
const WAYS: readonly (readonly [string, Restore, { tags?: string }])[] = [
  ["a restore that repeats revisions", { repeats: true }, {}],
  ["a quick failover", {}, LONG],
  ["a failover that outlasts the leases", { outageMs: 20_000 }, LONG],
  ["a history that cannot be proven", { verdict: "unknown" }, LONG],
];

async function open(options: Partial<Parameters<typeof rpcTask<string>>[0]> = {}) {
  const world = createWorld();
  const fleet = createFleet(world);
  const { decorate, mark, back } = restorable(world);
  const format = rpcTask<string>({ name: "format", agent: "a", method: "work", ...options });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.run(format, "sda"),
  });
  const { app } = await fleet.startWorker([format, flow], decorate);
  const connect = () => decorate(world.storage.open());
  return {
    ...fleet,
    world,
    app,
    format,
    flow,
    mark,
    back,
    connect,
    startAgent: (name: string, more?: Partial<AgentOptions>, store = connect()) =>
      fleet.startAgent(name, store, more),
    records: () => world.storage.range(prefixRange("accepted/"), {}).entries.map(({ key }) => key),
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

describe.each(WAYS)("restore of agents: after %s", (_, way, tags) => {
  test("a method whose record is lost goes on, and keeps its permit", tags, async () => {
    await using fleet = await open({ atMostOnce: true, limit: { running: 1 } });
    const { world, format, works } = fleet;
    const store = new TroubledStore(fleet.connect());
    store.trouble = ([part]) => {
      if (part?.witness?.startsWith("accepted/") && works.length === 0) fleet.mark();
      return undefined;
    };
    await fleet.startAgent("a", {}, store);
    const [first] = await world.drive(format.delayMany(["sda", "sdb"]));
    const work = await fleet.begun(1);
    await fleet.back(way);
    await world.clock.advance(15_000);
    expect([works.length, work.call.signal.aborted]).toEqual([1, false]);
    expect(fleet.records()).toHaveLength(1);
    work.end.resolve("done");
    expect(await world.drive(Promise.resolve(first?.result()))).toBe("done");
    expect((await fleet.begun(2)).input).toBe("sdb");
  });

  test("a task with labels returns to its node, whose key is lost too", tags, async () => {
    await using fleet = await open({ agent: { labels: {} }, timeout: "1h" });
    const { world, format, works } = fleet;
    const tasks = await world.drive(format.delayMany(["sda", "sdb"], { in: "1s" }));
    fleet.mark();
    await fleet.startAgent("a");
    const running = await fleet.begun(2);
    works[0]?.end.resolve("ended");
    await world.clock.advance(1_000);
    for (const name of ["b", "c"]) await fleet.startAgent(name);
    await fleet.back(way);
    await world.clock.advance(15_000);
    running.end.resolve("ran on");
    expect(works).toHaveLength(2);
    const results = await world.drive(Promise.all(tasks.map((task) => task.result())));
    expect(results.toSorted()).toEqual(["ended", "ran on"]);
    await world.clock.advance(12_000);
    expect((await world.drive(listLiveAgents(world.store))).get("a")?.recalls).toEqual([]);
    expect(fleet.records()).toEqual([]);
  });

  test("the result of a call whose end is lost outlasts its agent", tags, async () => {
    await using fleet = await open({ atMostOnce: true });
    const { world, format, works } = fleet;
    const agent = await fleet.startAgent("a");
    const task = await world.drive(format.delay("sda"));
    const work = await fleet.begun(1);
    fleet.mark();
    work.end.resolve("done");
    await world.clock.advance(1_000);
    await fleet.back(way);
    if (way.outageMs) await world.clock.advance(5_000);
    await world.drive(agent.stop());
    await world.clock.advance(10_000);
    expect(await world.drive(fleet.app.tasks.get(task.id))).toMatchObject({ result: "done" });
    expect(works).toHaveLength(1);
  });

  test("the result of a later attempt serves the one that has come back", LONG, async () => {
    await using fleet = await open({ retry: { attempts: 2 } });
    const { world, format, works } = fleet;
    await fleet.startAgent("a");
    const task = await world.drive(format.delay("sda", { in: "1s" }));
    fleet.mark();
    (await fleet.begun(1)).end.reject(new Error("busy"));
    (await fleet.begun(2)).end.resolve("done");
    await world.clock.advance(1_000);
    await fleet.back(way);
    await world.clock.advance(15_000);
    expect(await world.drive(fleet.app.tasks.get(task.id))).toMatchObject({ result: "done" });
    expect(works).toHaveLength(2);
  });

  test("a record that comes back for a forgotten call frees its permit", LONG, async () => {
    await using fleet = await open({ limit: { running: 1 } });
    const { world, format } = fleet;
    const deaf = Promise.withResolvers<void>();
    const work = vi.fn(() => deaf.promise);
    await fleet.startAgent("a", { methods: { work } });
    const abandoned = await world.drive(format.delay("sda"));
    await world.until(() => work.mock.calls.length > 0);
    await world.drive(abandoned.cancel({ grace: 0 }));
    await world.drive(abandoned.settle());
    fleet.mark();
    deaf.resolve();
    await world.until(() => fleet.records().length === 0);
    await fleet.back(way);
    const next = await world.drive(format.delay("sdb"));
    await world.drive(next.result({ timeout: "30s" }));
    expect(work).toHaveBeenCalledTimes(2);
  });

  test("a task keeps its permit while its agent has yet to register again", LONG, async () => {
    await using fleet = await open({ agent: (node) => node, limit: { running: 1 } });
    const { world, format, works } = fleet;
    await fleet.startAgent("b");
    await world.drive(format.delay("a", { in: "1s" }));
    await world.drive(format.delay("b", { in: "2s" }));
    fleet.mark();
    const cutOff = new TroubledStore(fleet.connect());
    await fleet.startAgent("a", {}, cutOff);
    const work = await fleet.begun(1);
    cutOff.away = true;
    await fleet.back(way);
    await world.clock.advance(6_000);
    cutOff.away = false;
    await world.clock.advance(10_000);
    expect([works.length, work.call.signal.aborted]).toEqual([1, false]);
    work.end.resolve(undefined);
    expect((await fleet.begun(2)).node).toBe("b");
  });

  test("a reboot whose announcement is lost succeeds", LONG, async () => {
    await using fleet = await open({ atMostOnce: true });
    const { world, format, works } = fleet;
    const agent = await fleet.startAgent("a");
    const task = await world.drive(format.delay("sda"));
    const work = await fleet.begun(1);
    fleet.mark();
    await world.drive(work.call.endsAgent());
    work.end.resolve("rebooted");
    await world.clock.advance(1_000);
    await fleet.back(way);
    await world.clock.advance(10_000);
    await world.drive(agent.stop());
    await fleet.startAgent("a");
    expect(await world.drive(task.result())).toBe("rebooted");
    expect(works).toHaveLength(1);
  });

  test("the announcement of a reboot is removed again if it comes back", LONG, async () => {
    await using fleet = await open();
    const { world, format } = fleet;
    const announcements = () => world.storage.range(prefixRange("restart/"), {}).entries;
    const agent = await fleet.startAgent("a");
    const task = await world.drive(format.delay("sda"));
    const work = await fleet.begun(1);
    await world.drive(work.call.endsAgent());
    work.end.resolve("rebooted");
    await world.clock.advance(1_000);
    await world.drive(agent.stop());
    fleet.mark();
    await fleet.startAgent("a");
    await world.drive(task.result());
    await world.clock.advance(5_000);
    expect(announcements()).toEqual([]);
    await fleet.back(way);
    expect(announcements()).toHaveLength(1);
    await world.clock.advance(60_000);
    expect([announcements(), fleet.works.length]).toEqual([[], 1]);
  });

  test("a loss that only an agent has noticed is recorded", LONG, async () => {
    await using world = createWorld();
    await using fleet = createFleet(world);
    const { decorate, mark, back } = restorable(world);
    await world.app();
    await fleet.startAgent("a", decorate(world.storage.open()));
    mark();
    await back({ ...way, verdict: "lost" });
    await world.clock.advance(1_000);
    expect(await readLoss(world.store)).toMatchObject({ at: expect.any(Number) });
  });

  test("a step that is created again takes over the call of the lost one", LONG, async () => {
    await using fleet = await open({ agent: { labels: {} } });
    const { world, flow, works } = fleet;
    for (const name of ["a", "b", "c"]) await fleet.startAgent(name);
    const task = await world.drive(flow.delay(undefined, { in: "1s" }));
    fleet.mark();
    const work = await fleet.begun(1);
    await world.clock.advance(1_000);
    await fleet.back(way);
    await world.clock.advance(15_000);
    expect([works.length, work.call.signal.aborted]).toEqual([1, false]);
    work.end.resolve("done");
    expect(await world.drive(task.result())).toBe("done");
  });

  test("a method goes on although its task is lost", LONG, async () => {
    await using fleet = await open();
    const { world, format } = fleet;
    await fleet.startAgent("a");
    fleet.mark();
    await world.drive(format.delay("sda"));
    const work = await fleet.begun(1);
    await fleet.back(way);
    await world.clock.advance(60_000);
    expect(work.call.signal.aborted).toBe(false);
  });
});
