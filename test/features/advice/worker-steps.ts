/** Advice about workers, the Beat, clocks and a store that is away. */
import { expect } from "vitest";
import { checkBeat } from "../../../src/diagnosis/beat.ts";
import { outageFindings } from "../../../src/diagnosis/diagnose.ts";
import { probeStore } from "../../../src/diagnosis/store-latency.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { blockedKey } from "../../../src/task/keys/diagnosis-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import {
  advised,
  deploy,
  expectGone,
  expectStep,
  type OperatingCases,
  statesOf,
} from "./operating-step-kit.ts";
import type { Stage } from "./stage.ts";

function reportOf(stage: Stage) {
  return defineTask({ name: "report", run: () => stage.effect("report") });
}

/** A worker that can be killed, with the running tasks `plain` and `once`, of 100 s each. */
async function busyWorker(stage: Stage) {
  const { world } = stage;
  const tasks = ["plain", "once"].map((name) =>
    defineTask({
      name,
      atMostOnce: name === "once",
      run: (_: undefined, { signal }) => {
        stage.effect(name);
        return world.clock.sleep(100_000, signal);
      },
    }),
  );
  const options = { concurrency: 2, leaseTtl: "60s", drain: 0 } as const;
  const mortal = await startMortalWorker(world, tasks, options);
  for (const task of tasks) await world.drive(task.delay(undefined, { id: task.name }));
  await stage.skip("1s");
  return { ...mortal, app: await deploy(stage, tasks) };
}

/** Starts a Beat whose clock is wrong, and lets it write its heartbeat. */
async function wrongBeat(stage: Stage, skewMs: number) {
  const clock = createWrongClock(stage.world.clock, skewMs);
  await deploy(stage, [reportOf(stage)], {}, { clock });
  await stage.skip("20s");
  return clock;
}

async function beatFinding({ world }: Stage) {
  return (await checkBeat(world.store, () => world.clock.now()))[0];
}

export const WORKER_STEPS: OperatingCases<
  | "startWorker"
  | "startEitherWorker"
  | "deployTaskType"
  | "startOwnWorker"
  | "startBothWorkers"
  | "addOwnWorker"
  | "restartOwnWorker"
  | "restartWorkers"
  | "killWorker"
  | "checkSilentWorker"
  | "checkLostWorker"
  | "startBeat"
  | "restartBeat"
  | "syncClocks"
  | "checkStore"
  | "checkStoreSpeed"
> = {
  startWorker: {
    async "no worker runs"(stage, step) {
      const app = await stage.world.app([]);
      await stage.world.drive(app.tasks.enqueue("report"));
      await advised(stage, "workers-missing", step());
      await advised(stage, "no-worker", step());
      await deploy(stage, [reportOf(stage)]);
      await stage.skip("1s");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  startEitherWorker: {
    async "no worker runs, and no task is ready"(stage, step) {
      const app = await stage.world.app([]);
      await stage.world.drive(app.tasks.enqueue("report", undefined, { in: "20s" }));
      await advised(stage, "workers-missing", step());
      await deploy(stage, [reportOf(stage)]);
      await stage.skip("30s");
      await expectGone(stage, "workers-missing");
      expect(stage.effects).toEqual(["report"]);
    },
    "no Worker runs, and no job is ready": {
      file: "test/features/bullmq/advice.test.ts",
      title: "bullmq: with no job ready, doctor names the application's program",
    },
  },

  deployTaskType: {
    async "the only worker lacks the type"(stage, step) {
      const app = await deploy(stage, [defineTask({ name: "other", run: () => {} })]);
      await stage.world.drive(app.tasks.enqueue("report"));
      await stage.skip("1m");
      await advised(stage, "unknown-kind", step());
      await deploy(stage, [reportOf(stage)]);
      await stage.skip("1s");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  startOwnWorker: {
    "the program with the Worker is gone": {
      file: "test/features/bullmq/advice.test.ts",
      title: "bullmq: jobs without a Worker need the application's program",
    },
  },

  startBothWorkers: {
    "jobs and tasks both lack their workers": {
      file: "test/features/bullmq/advice.test.ts",
      title: "bullmq: the command for several queues leaves out those of Workers",
    },
  },

  addOwnWorker: {
    "a Worker is too slow for its jobs": {
      file: "test/features/bullmq/advice.test.ts",
      title: "bullmq: a busy Worker needs more concurrency",
    },
  },

  restartOwnWorker: {
    "a processor hangs in the only slot": {
      file: "test/features/bullmq/advice.test.ts",
      title: "bullmq: a hung job runs again after a restart, and no advice cancels it",
    },
  },

  restartWorkers: {
    async "handlers that ignore their timeout hold the only slot"(stage, step) {
      const run = () => new Promise<void>(() => {});
      const deaf = defineTask({ name: "deaf", timeout: "1s", retry: { attempts: 1 }, run });
      const app = await deploy(stage, [deaf, reportOf(stage)], { concurrency: 1, drain: 0 });
      for (const name of ["deaf", "deaf", "report"]) await app.tasks.enqueue(name);
      await stage.skip("1m");
      await advised(stage, "handlers-hanging", step());
      expect(stage.effects).toEqual([]);
      await stage.world.drive(app.close());
      await deploy(stage, [reportOf(stage)]);
      await stage.skip("1s");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  killWorker: {
    async "a blocked event loop"(stage, step) {
      const { app, worker, kill } = await busyWorker(stage);
      const blocked = encodeRecord({ at: stage.world.clock.now() });
      await app.store.commit([{ guards: [], writes: [put(blockedKey(worker.id ?? ""), blocked)] }]);
      await advised(stage, "worker-blocked", step());
      await kill();
      await stage.skip("3m");
      expect(await statesOf(app, ["plain", "once"])).toEqual(["succeeded", "failed"]);
      expect(stage.effects.toSorted()).toEqual(["once", "plain", "plain"]);
      await expectGone(stage, "worker-blocked");
    },
  },

  checkSilentWorker: {
    async "its process is dead, and its task is left alone"(stage, step) {
      const { app, cutOff } = await busyWorker(stage);
      cutOff();
      await stage.skip("35s");
      await advised(stage, "worker-silent", step());
      await stage.skip("3m");
      expect(await statesOf(app, ["plain"])).toEqual(["succeeded"]);
    },
  },

  checkLostWorker: {
    async "a killed worker, whose task goes on elsewhere"(stage, step) {
      const { app, kill } = await busyWorker(stage);
      await kill();
      await stage.skip("3m");
      const { command } = await advised(stage, "worker-lost", step());
      expect(command).toBe("etask workers lost");
      expect(await statesOf(app, ["plain"])).toEqual(["succeeded"]);
    },
  },

  startBeat: {
    async "the only worker has no Beat"(stage, step) {
      const app = await deploy(stage, [reportOf(stage)], {}, { beat: false });
      await stage.world.drive(app.tasks.enqueue("report", undefined, { in: "20s" }));
      await stage.skip("1m");
      await advised(stage, "beat-missing", step());
      expect(stage.effects).toEqual([]);
      await deploy(stage, [reportOf(stage)]);
      await stage.skip("20s");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  restartBeat: {
    async "its clock is behind"(stage, step) {
      const clock = await wrongBeat(stage, -60_000);
      expectStep(await beatFinding(stage), step());
      clock.skewMs = 0;
      await stage.skip("1m");
      expect(await beatFinding(stage)).toMatchObject({ level: "ok" });
    },
    async "its timers are stuck"(stage, step) {
      const { world } = stage;
      const clock = createWrongClock(world.clock);
      const stuck = await deploy(stage, [reportOf(stage)], {}, { clock });
      await stage.skip("20s");
      const stoppedAt = world.clock.now();
      clock.now = () => stoppedAt;
      await stage.skip("1m");
      expectStep(await beatFinding(stage), step());
      await world.drive(stuck.close());
      const app = await deploy(stage, [reportOf(stage)]);
      await world.drive(app.tasks.enqueue("report", undefined, { in: "20s" }));
      await stage.skip("1m");
      expect([(await beatFinding(stage))?.level, stage.effects]).toEqual(["ok", ["report"]]);
    },
  },

  syncClocks: {
    async "the leader's clock is ahead"(stage, step) {
      const clock = await wrongBeat(stage, 15_000);
      expectStep(await beatFinding(stage), step());
      clock.skewMs = 0;
      await stage.skip("1m");
      expect(await beatFinding(stage)).toMatchObject({ level: "ok" });
    },
  },

  checkStore: {
    async "the network is down"(stage, step) {
      const { world } = stage;
      const { app, store } = await troubledApp(world, [reportOf(stage)]);
      await world.drive(app.createWorker().start());
      await world.drive(app.tasks.enqueue("report", undefined, { in: "20s" }));
      store.away = true;
      await stage.skip("1m");
      const thrown = await store.get("meta").catch((error) => error);
      expectStep((await world.drive(outageFindings(store, world.clock, thrown)))[0], step());
      store.away = false;
      await stage.skip("1m");
      expect(stage.effects).toEqual(["report"]);
    },
  },

  checkStoreSpeed: {
    async "a slow disk"(stage, step) {
      const { world } = stage;
      class SlowStore extends PassingStore {
        override async commit(parts: readonly Part[]) {
          if (stage.isBroken) await world.clock.sleep(300);
          return this.below.commit(parts);
        }
      }
      const probe = () => world.drive(probeStore(new SlowStore(world.store), world));
      expectStep(await probe(), step());
      stage.isBroken = false;
      expect(await probe()).toMatchObject({ level: "ok" });
    },
  },
};
