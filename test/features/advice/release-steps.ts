/** Advice about releases, and about failures that cluster. */
import { expect } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import {
  advised,
  deploy,
  expectGone,
  findingsOf,
  type OperatingCases,
  statesOf,
} from "./operating-step-kit.ts";
import type { Stage } from "./stage.ts";

/** A workflow that charges in the step of this name, and then sleeps for its input's seconds. */
function orderOf(stage: Stage, step: string, queue = "default") {
  return defineTask({
    name: "order",
    queue,
    async run(seconds: number, ctx) {
      await ctx.step(step, () => stage.effect(`charge ${ctx.id}`));
      await ctx.sleep("packing", seconds * 1_000);
    },
  });
}

function jobOf(fails: (input: number) => boolean) {
  const run = (input: number) => {
    if (fails(input)) throw new Error("no disk");
  };
  return defineTask({ name: "job", retry: { attempts: 1 }, run });
}

/** Enqueues two tasks a second, for five customers. */
async function work({ world }: Stage, app: App, seconds: number, name = "job") {
  const ids: string[] = [];
  for (let n = 0; n < 2 * seconds; n += 1) {
    ids.push((await world.drive(app.tasks.enqueue(name, n, { tags: [`customer:${n % 5}`] }))).id);
    await world.clock.advance(500);
  }
  return ids;
}

/** Starts the worker of a release that has its own queue, and its own name for the step. */
function keep(stage: Stage, release: string) {
  const queue = `release-${release}`;
  return deploy(stage, [orderOf(stage, `charge-${release}`, queue)], { release, queues: [queue] });
}

/** Begins an order on each release, and then leaves only a worker of release 43. */
async function loseKeptWorkers(stage: Stage, releases: readonly string[], seconds: number) {
  const app = await keep(stage, "43");
  for (const release of releases) {
    const kept = await keep(stage, release);
    await stage.world.drive(kept.tasks.enqueue("order", seconds, { id: release }));
    await stage.skip("70s");
    await stage.world.drive(kept.close());
  }
  await stage.skip("2m");
  return app;
}

const ofRelease = (release: string) => ({ queue: `release-${release}`, release });

export const RELEASE_STEPS: OperatingCases<
  "startLastRelease" | "deployFix" | "stopWorker" | "checkSharedData" | "checkServices"
> = {
  startLastRelease: {
    async "two kept workers are lost"(stage, step) {
      const app = await loseKeptWorkers(stage, ["41", "42"], 100);
      const finding = await advised(stage, "no-worker", step(["41", "42"].map(ofRelease)));
      expect(finding.commandTemplate).toBe("etask worker --app FILE --queue QUEUE");
      const [reason] = (await stage.world.drive(app.tasks.why("41"))).reasons;
      expect(reason.text).toContain('last ran on release "41"');
      for (const release of ["41", "42"]) await keep(stage, release);
      await stage.skip("1m");
      expect(await statesOf(app, ["41", "42"])).toEqual(["succeeded"]);
      expect(stage.effects).toEqual(["charge 41", "charge 42"]);
    },
    async "its workflow still sleeps"(stage, step) {
      const app = await loseKeptWorkers(stage, ["41"], 300);
      await advised(stage, "cannot-resume", step([ofRelease("41")]));
      await keep(stage, "41");
      await stage.skip("3m");
      expect([await statesOf(app, ["41"]), stage.effects]).toEqual([["succeeded"], ["charge 41"]]);
    },
    async "a later release has taken over the queue"(stage, step) {
      const start = (release: string) => deploy(stage, [orderOf(stage, "charge")], { release });
      const app = await stage.world.app([]);
      const first = await start("1");
      await stage.world.drive(first.tasks.enqueue("order", 100, { id: "a" }));
      await stage.skip("70s");
      const second = await start("2");
      for (const each of [first, second]) await stage.world.drive(each.close());
      await deploy(stage, [jobOf(() => false)], { queues: ["other"] });
      await stage.skip("2m");
      await advised(stage, "no-worker", step([{ queue: "default", release: "2" }]));
      await start("2");
      await stage.skip("1m");
      expect([await statesOf(app, ["a"]), stage.effects]).toEqual([["succeeded"], ["charge a"]]);
    },
  },

  deployFix: {
    async "a release that fails, and has renamed a step"(stage, step) {
      const start = (release: string, name: string) => {
        const tasks = [jobOf(() => release === "2"), orderOf(stage, name)];
        return deploy(stage, tasks, { release });
      };
      const first = await start("1", "charge");
      await work(stage, first, 20);
      await stage.world.drive(first.close());
      const second = await start("2", "pay");
      await stage.world.drive(second.tasks.enqueue("order", 50, { id: "a" }));
      await work(stage, second, 40);
      await advised(stage, "failures-on-release", step());
      await stage.world.drive(second.close());
      const third = await start("3", "pay");
      expect(await statesOf(third, ["a", ...(await work(stage, third, 20))])).toEqual([
        "succeeded",
      ]);
      expect(stage.effects).toEqual(["charge a"]);
      await expectGone(stage, "failures-on-release");
    },
    async "a renamed step alone is no failure of the release"(stage) {
      const start = (release: string, name: string) =>
        deploy(stage, [orderOf(stage, name)], { release });
      const first = await start("1", "charge");
      for (let n = 0; n < 30; n += 1) await first.tasks.enqueue("order", n < 16 ? 1 : 30);
      await stage.skip("20s");
      await stage.world.drive(first.close());
      await start("2", "pay");
      for (let minute = 0; minute < 12; minute += 1) {
        await stage.skip("1m");
        await expectGone(stage, "failures-on-release");
      }
      expect(await findingsOf(stage, "replay-failed")).toHaveLength(1);
    },
  },

  stopWorker: {
    async "one of two workers has no disk"(stage, step) {
      const good = await deploy(stage, [jobOf(() => false)]);
      const bad = await deploy(stage, [jobOf(() => true)]);
      await work(stage, good, 40);
      await advised(stage, "failures-on-worker", step());
      await stage.world.drive(bad.close());
      expect(await statesOf(good, await work(stage, good, 10))).toEqual(["succeeded"]);
    },
  },

  checkSharedData: {
    async "one customer's account is broken"(stage, step) {
      const app = await deploy(stage, [jobOf((input) => stage.isBroken && input % 5 === 2)]);
      await work(stage, app, 40);
      const { command } = await advised(stage, "failures-on-tag", step());
      expect(command).toContain("--tag customer:2");
      stage.isBroken = false;
      await work(stage, app, 120);
      await expectGone(stage, "failures-on-tag");
    },
  },

  checkServices: {
    async "a service that the tasks call has become slow"(stage, step) {
      let answerMs = 50;
      const call = defineTask({ name: "call", run: () => stage.world.clock.sleep(answerMs) });
      const app = await deploy(stage, [call]);
      await work(stage, app, 180, "call");
      answerMs = 3_000;
      await work(stage, app, 120, "call");
      await advised(stage, "slowdown", step());
      answerMs = 50;
      await work(stage, app, 150, "call");
      await expectGone(stage, "slowdown");
    },
  },
};
