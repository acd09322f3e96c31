/** Advice about nodes, schedules and clocks. */
import { expect } from "vitest";
import { checkWrittenAhead } from "../../../src/diagnosis/written-ahead.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";
import type { Cases } from "./cases.ts";
import type { Stage } from "./stage.ts";

const work = () => rpcTask({ name: "work", agent: "n1", method: "work", atMostOnce: true });

function reportOf(stage: Stage) {
  return defineTask({ name: "report", run: () => stage.effect("report") });
}

/** An app whose clock is three days ahead. */
function openAhead({ world }: Stage) {
  return world.app([], { clock: createWrongClock(world.clock, 3 * 86_400_000), beat: false });
}

async function writtenAhead({ world, seen }: Stage) {
  const [finding, ...others] = await checkWrittenAhead(world.store, [], world.clock.now());
  expect(others).toEqual([]);
  seen.push(finding ?? {});
  return finding ?? {};
}

export const OPERATING: Cases<
  "drainAgent" | "resumeAgent" | "resumeSchedule" | "correctDelay" | "correctSchedule"
> = {
  drainAgent: {
    async "an agent that keeps restarting, and has a call"(stage, change) {
      const { world } = stage;
      await stage.start([reportOf(stage)]);
      await using fleet = createFleet(world);
      const task = work();
      await fleet.startWorker([task]);
      for (let start = 0; start < 6; start += 1) {
        await fleet.startAgent("n1", world.storage.open());
        await stage.skip("10s");
        await fleet.stopAgents();
      }
      await fleet.startAgent("n1", world.storage.open());
      await task.delay(undefined, { id: "running" });
      const call = await fleet.begun(1);
      world.clock.after(20_000, () => call.end.resolve(null));
      await stage.follow(await stage.finding("agent-restarting"), change("n1"));
      await task.delay(undefined, { id: "later" });
      await stage.skip("1m");
      expect([await stage.stateOf("running"), fleet.works.length]).toEqual(["succeeded", 1]);
    },
  },

  resumeAgent: {
    async "a drained node for which a task waits"(stage, change) {
      const app = await stage.start([reportOf(stage)]);
      await using fleet = createFleet(stage.world);
      const task = work();
      await fleet.startWorker([task]);
      await fleet.startAgent("n1", stage.world.storage.open());
      await stage.world.drive(app.agents.drain("n1"));
      await task.delay(undefined, { id: "a" });
      await stage.skip("1m");
      await stage.follow(await stage.why("a"), change("n1"));
      expect(fleet.works).toHaveLength(1);
    },
  },

  resumeSchedule: {
    async "a pause that has outlasted several runs"(stage, change) {
      const app = await stage.start([reportOf(stage)]);
      await app.schedules.create("report", { task: "report", every: "5m" });
      await app.schedules.pause("report");
      await stage.skip("21m");
      await stage.follow(await stage.finding("schedule-late"), change("report"));
      await stage.skip("4m");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  correctDelay: {
    async "a delay from a clock that was ahead"(stage, change) {
      await stage.start([reportOf(stage)]);
      const ahead = await openAhead(stage);
      await stage.world.drive(ahead.tasks.enqueue("report", undefined, { id: "a", in: "3m" }));
      await stage.follow(await writtenAhead(stage), change("a", 180_000));
      expect(stage.effects).toEqual([]);
      await stage.skip("3m");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  correctSchedule: {
    async "a schedule from a clock that was ahead"(stage, change) {
      await stage.start([reportOf(stage)]);
      const ahead = await openAhead(stage);
      await stage.world.drive(ahead.schedules.create("report", { task: "report", every: "5m" }));
      await stage.follow(await writtenAhead(stage), change("report"));
      await stage.skip("270s");
      expect(stage.effects).toEqual(["report"]);
    },
  },
};
