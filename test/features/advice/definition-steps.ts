/** Advice about schedules, and about definitions in code. */
import { expect } from "vitest";
import { defineSchedule } from "../../../src/schedule/define-schedule.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import {
  advised,
  deploy,
  expectGone,
  expectStep,
  findingsOf,
  type OperatingCases,
} from "./operating-step-kit.ts";
import type { Stage } from "./stage.ts";

const DIFFERS = "definition-differs";

/** The task and the schedule of a release. Each run records the schedule's `input`. */
function codeOf(stage: Stage, input: string, more: { name?: string; version?: number } = {}) {
  const report = defineTask({ name: "report", run: (text: string) => stage.effect(text) });
  const schedule = defineSchedule({ name: "daily", task: report, input, every: "5m", ...more });
  return { tasks: [report], options: { name: "shop", schedules: [schedule] } };
}

function start(stage: Stage, ...code: [input: string, more?: { name?: string; version?: number }]) {
  const { tasks, options } = codeOf(stage, ...code);
  return deploy(stage, tasks, {}, options);
}

/** Expects that the definitions agree, and that the next runs have these inputs. */
async function expectRuns(stage: Stage, ...inputs: readonly string[]) {
  await stage.skip("2m");
  stage.effects.length = 0;
  await stage.skip("5m");
  expect(stage.effects.toSorted()).toEqual(inputs);
  await expectGone(stage, DIFFERS);
}

/** Leaves only a worker with version 41, after version 42 was stored. */
async function leaveOlderVersion(stage: Stage) {
  const old = await start(stage, "old", { version: 41 });
  await stage.world.drive((await start(stage, "new", { version: 42 })).close());
  await stage.skip("1m");
  return old;
}

export const DEFINITION_STEPS: OperatingCases<
  | "listRest"
  | "startStoredVersion"
  | "finishDeploy"
  | "startDeclarer"
  | "removeFromCode"
  | "renameSchedule"
  | "addScheduledTask"
  | "keepBeatRunning"
  | "endOverlap"
  | "removeSchedule"
  | "declareSchedule"
  | "replaceOldWorkers"
  | "passOptions"
> = {
  listRest: {
    async "more late schedules than are listed"(stage, step) {
      const app = await deploy(stage, codeOf(stage, "").tasks);
      for (let n = 0; n < 22; n += 1) {
        await app.schedules.create(`s${n}`, { task: "report", every: "5m" });
        await app.schedules.pause(`s${n}`);
      }
      await stage.skip("6m");
      const listed = await findingsOf(stage, "schedule-late");
      expectStep(listed.pop(), step());
      for (const { subject } of listed) await app.schedules.resume(subject?.name ?? "");
      expect(await findingsOf(stage, "schedule-late")).toHaveLength(2);
    },
  },

  startStoredVersion: {
    async "the newer worker is down"(stage, step) {
      const old = await leaveOlderVersion(stage);
      await advised(stage, DIFFERS, step(42));
      await start(stage, "new", { version: 42 });
      await stage.world.drive(old.close());
      await expectRuns(stage, "new");
    },
    async "a rollback"(stage, step) {
      const old = await leaveOlderVersion(stage);
      await advised(stage, DIFFERS, step(42));
      await stage.world.drive(old.close());
      await start(stage, "old", { version: 43 });
      await expectRuns(stage, "old");
    },
  },

  finishDeploy: {
    async "an old worker is left"(stage, step) {
      const old = await start(stage, "old");
      await start(stage, "new");
      await stage.skip("1m");
      await advised(stage, DIFFERS, step());
      await stage.world.drive(old.close());
      await expectRuns(stage, "new");
    },
  },

  startDeclarer: {
    async "only a producer was rolled back"(stage, step) {
      for (const input of ["old", "new"])
        await stage.world.drive((await start(stage, input)).close());
      const { tasks, options } = codeOf(stage, "old");
      await stage.world.app(tasks, options);
      await advised(stage, DIFFERS, step());
      await start(stage, "old");
      await expectRuns(stage, "old");
    },
  },

  removeFromCode: {
    async "an operator has removed a schedule"(stage, step) {
      const app = await start(stage, "old");
      await stage.world.drive(app.schedules.remove("daily"));
      await stage.skip("1m");
      await advised(stage, DIFFERS, step());
      await stage.world.drive(app.close());
      await deploy(stage, codeOf(stage, "old").tasks);
      await expectRuns(stage);
    },
  },

  renameSchedule: {
    async "an operator has taken its name"(stage, step) {
      const app = await start(stage, "code");
      await stage.world.drive(app.schedules.remove("daily"));
      await app.schedules.create("daily", { task: "report", input: "hand", every: "5m" });
      await stage.skip("1m");
      await advised(stage, DIFFERS, step());
      await stage.world.drive(app.close());
      await start(stage, "code", { name: "renamed" });
      await expectRuns(stage, "code", "hand");
    },
  },

  addScheduledTask: {
    async "no worker has the task"(stage, step) {
      const app = await deploy(stage, [defineTask({ name: "other", run: () => {} })]);
      await app.schedules.create("daily", { task: "report", input: "hand", every: "5m" });
      await advised(stage, "schedule-task-unknown", step());
      await deploy(stage, codeOf(stage, "").tasks);
      await expectRuns(stage, "hand");
      await expectGone(stage, "schedule-task-unknown");
    },
  },

  keepBeatRunning: {
    async "runs were missed while no worker ran"(stage, step) {
      await stage.world.drive((await start(stage, "run")).close());
      await stage.skip("21m");
      await start(stage, "run");
      await stage.skip("10s");
      await advised(stage, "schedule-skips", step());
      await stage.skip("15m");
      await expectRuns(stage, "run");
      await expectGone(stage, "schedule-skips");
    },
  },

  endOverlap: {
    async "its last run waits in a paused queue"(stage, step) {
      const app = await start(stage, "run");
      await stage.world.drive(app.queues.pause("default"));
      await stage.skip("16m");
      await advised(stage, "schedule-skips", step());
      await stage.world.drive(app.queues.resume("default"));
      await expectRuns(stage, "run");
      await expectGone(stage, "schedule-skips");
    },
  },

  removeSchedule: {
    async "a deploy has renamed one that no worker declared"(stage, step) {
      const { tasks, options } = codeOf(stage, "old");
      await stage.world.drive((await stage.world.app(tasks, options)).close());
      const app = await start(stage, "new", { name: "renamed" });
      await stage.skip("1m");
      const { command } = await advised(stage, "schedule-dropped", step());
      expect(command).toBe("etask schedules get daily");
      await stage.world.drive(app.schedules.remove("daily"));
      await expectRuns(stage, "new");
    },
  },

  declareSchedule: {
    async "a deploy has renamed it"(stage, step) {
      await stage.world.drive((await start(stage, "old")).close());
      const app = await start(stage, "new", { name: "renamed" });
      await stage.skip("6m");
      const { command } = await advised(stage, "schedule-dropped", step());
      expect(command).toBe("etask schedules get daily");
      await stage.world.drive(app.schedules.remove("daily"));
      await expectRuns(stage, "new");
      await expectGone(stage, "schedule-dropped");
    },
    async "the only worker that declares it is down"(stage, step) {
      await deploy(stage, codeOf(stage, "run").tasks, {}, { name: "shop" });
      await stage.world.drive((await start(stage, "run")).close());
      await stage.skip("6m");
      await advised(stage, "schedule-dropped", step());
      await start(stage, "run");
      await expectRuns(stage, "run");
      await expectGone(stage, "schedule-dropped");
    },
  },

  replaceOldWorkers: {
    async "a deploy has renamed a schedule, and missed a worker"(stage, step) {
      const startRelease = (release: string, name: string) => {
        const { tasks, options } = codeOf(stage, name, { name });
        return deploy(stage, tasks, { release }, options);
      };
      const old = await startRelease("1", "old");
      await stage.skip("1m");
      await startRelease("2", "new");
      await stage.skip("31m");
      await advised(stage, "worker-outdated", step());
      await stage.world.drive(old.close());
      await expectRuns(stage, "new");
      await expectGone(stage, "worker-outdated");
    },
  },

  passOptions: {
    async "a call from SQL without the debounce"(stage, step) {
      const debounce = { key: "all", wait: "5s" } as const;
      const app = await deploy(stage, [defineTask({ name: "export", debounce, run: () => {} })]);
      await app.services.byName.noteSqlCall("export", {});
      await advised(stage, "sql-options-missing", step(["debounce"]));
      await app.services.byName.noteSqlCall("export", { debounce });
      await stage.skip("1m");
      await expectGone(stage, "sql-options-missing");
    },
  },
};
