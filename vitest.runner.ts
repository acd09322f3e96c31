import {
  type RunnerTestFile as File,
  type RunnerTestSuite as Suite,
  type RunnerTask as Task,
  TestRunner,
} from "vitest";
import { recordCoverage } from "./test/support/coverage.ts";
import { cpuSecondsWithChildren } from "./test/support/cpu-time.ts";
import { guardCounter } from "./test/support/guard-counter.ts";

// The programs that tests start stand for those of users, and must not count as tests themselves.
delete process.env.NODE_ENV;
delete process.env.VITEST;

/** Only with scripts/guards.mjs: the tests to run, and the guards that each runs without. */
const REMOVALS: Record<string, string[]> | null = JSON.parse(
  process.env.ETASK_TESTS_WITHOUT ?? "null",
);

/**
 * Runs tests as Vitest does, but leaves out those that need a program which this system neither has
 * nor can install: `MissingProgram` in scripts/debian.mjs. scripts/tests/missing.mjs judges them.
 */
export default class Runner extends TestRunner {
  #writeCoverage: ((file: string) => Promise<void>) | undefined;
  /** Only with `npm test -- --measure`. */
  #cpuSecondsBefore: number | undefined;

  async onBeforeCollect(): Promise<void> {
    if (this.config.name?.startsWith("quick")) process.on("warning", refuseWarning);
    if (process.env.ETASK_TESTS_MEASURE) this.#cpuSecondsBefore = cpuSecondsWithChildren();
    const folder = process.env.ETASK_TESTS_COVERAGE;
    if (folder) this.#writeCoverage = await recordCoverage(folder);
  }

  override async onAfterRunFiles([file]: File[] = []): Promise<void> {
    process.off("warning", refuseWarning);
    if (file) await this.#writeCoverage?.(file.name);
    super.onAfterRunFiles();
  }

  override async onBeforeRunTask(test: Task): Promise<void> {
    const removed = REMOVALS?.[`${test.file.name} ${test.fullTestName}`];
    if (REMOVALS && !removed) test.mode = "skip";
    guardCounter.begin(removed);
    await super.onBeforeRunTask(test);
  }

  override onAfterRunTask(test: Task): void {
    leaveOut(test);
    const refusals = guardCounter.end();
    if (refusals.length > 0) Object.assign(test.meta, { refusals });
    super.onAfterRunTask(test);
  }

  override async onAfterRunSuite(suite: Suite): Promise<void> {
    leaveOut(suite);
    if (suite === suite.file && this.#cpuSecondsBefore !== undefined) {
      Object.assign(suite.meta, { cpuSeconds: cpuSecondsWithChildren() - this.#cpuSecondsBefore });
    }
    await super.onAfterRunSuite(suite);
  }
}

/** Vitest reports the error, and fails the run. */
function refuseWarning(warning: Error): never {
  const advice = "Remove its cause, or assert it with captureWarnings of test/support/warnings.ts.";
  throw new Error(`A test has emitted a warning. ${advice}\n${warning.stack}`);
}

function leaveOut(task: Task): void {
  const { result } = task;
  // Later errors come from cleaning up after it. An earlier one is a real failure.
  const missing = result?.errors?.[0];
  if (result === undefined || missing?.name !== "MissingProgram") return;
  task.mode = "skip";
  Object.assign(task.meta, { missing: { program: missing.program, message: missing.message } });
  Object.assign(result, { state: "skip", note: missing.message, errors: undefined });
}
