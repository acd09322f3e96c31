/** What the cases of `OPERATING_STEPS` share. */
import { expect } from "vitest";
import type { App, AppOptions } from "../../../src/app/app.ts";
import type { AdvisedStep } from "../../../src/broker/why/advised-step.ts";
import type { OPERATING_STEPS } from "../../../src/broker/why/operating-steps.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { faultsOfParts } from "../../support/finding-parts.ts";
import type { Stage } from "./stage.ts";

type Steps = typeof OPERATING_STEPS;

/** A test elsewhere that carries a step out, because that takes a server or its own set-up. */
export interface OtherTest {
  readonly file: string;
  readonly title: string;
}

/** For each of these steps, the incidents in which it is advised and then carried out. */
export type OperatingCases<Name extends keyof Steps = keyof Steps> = {
  readonly [Each in Name]: {
    readonly [incident: string]: OtherTest | ((stage: Stage, step: Steps[Each]) => Promise<void>);
  };
};

/** The findings of `doctor` with this code. */
export async function findingsOf({ world }: Stage, code: string): Promise<Finding[]> {
  const app = await world.app([], { name: "doctor", beat: false });
  const examine = async () => {
    const all: Finding[] = [];
    for await (const each of examineWork(app, "memory:", world.clock)) all.push(each);
    return all;
  };
  return (await world.drive(examine())).filter((each) => each.code === code);
}

/** Expects that a finding has the step, with its caution. */
export function expectStep(finding: Finding | undefined, { hint, caution }: AdvisedStep): Finding {
  expect([finding?.hint, finding?.caution]).toEqual([`${hint}.`, caution && `${caution}.`]);
  expect(faultsOfParts(finding as Finding)).toEqual([]);
  return finding as Finding;
}

/** The finding with this code, which must have the step. */
export async function advised(stage: Stage, code: string, step: AdvisedStep): Promise<Finding> {
  return expectStep((await findingsOf(stage, code))[0], step);
}

/** Expects that nothing has this code any more. */
export async function expectGone(stage: Stage, code: string): Promise<void> {
  expect(await findingsOf(stage, code)).toEqual([]);
}

/** Starts a process with a worker. */
export async function deploy(
  { world }: Stage,
  tasks: readonly RegisteredTask[],
  worker: WorkerOptions = {},
  options: Partial<AppOptions> = {},
): Promise<App> {
  const app = await world.app(tasks, { name: "shop", ...options });
  await world.drive(app.createWorker({ concurrency: 10, idle: false, ...worker }).start());
  return app;
}

/** The states of these tasks, without repetitions. */
export async function statesOf(app: App, ids: readonly string[]): Promise<unknown[]> {
  const tasks = await Promise.all(ids.map((id) => app.tasks.get(id)));
  return [...new Set(tasks.map((task) => task?.state))];
}
