/**
 * Calls the handler of a task in the worker's own thread. Normally that is a single call of
 * `task.run(input, ctx)`. In two cases an attempt calls the handler several times, each time with a
 * new context:
 *
 * - The task is a *chunk* of `ctx.map`: its input is a list, and each item gets a call.
 * - In a test app, a *rehearsal* may abandon a workflow's handler between two steps and replay it,
 *   to check that it is deterministic.
 */

import { copyJson } from "../../base/values/json.ts";
import { runTask } from "../../task/define/run-task.ts";
import { parseStoredInput } from "../../task/define/stored-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { hookAtOrAbove } from "../../task/keys/hook-names.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { runChunk } from "../steps/map/chunk.ts";
import { requireNoHook } from "../steps/map/chunk-hook.ts";
import type { Rehearsal } from "../steps/rehearsal.ts";
import { runOf } from "../steps/replay-check.ts";
import type { AttemptContext } from "./attempt-context.ts";
import type { AttemptRun } from "./attempt-run.ts";

/** The input as the handler gets it, checked by the task's schema. */
export function checkedInput(
  task: RegisteredTask,
  { name, chunk, hookOf }: SpecRecord,
  input: unknown,
): unknown {
  // An `onFailed` hook gets the failed task's id and error along with its input.
  if (hookOf) return { ...(copyJson(hookOf) as object), input };
  // The inputs of a chunk are checked one by one, each before its call.
  return task.input && !chunk ? parseStoredInput(task.input, name, input) : input;
}

/** Calls a task's handler, and returns its result or a promise of it. */
export function callHandler(
  run: AttemptRun,
  input: unknown,
  firstContext: AttemptContext,
  rehearsal: Rehearsal | undefined,
): unknown {
  const [task, spec] = [run.task as RegisteredTask, run.spec as SpecRecord];
  let context = firstContext;
  const callDirectly = (given: unknown) => {
    run.calls();
    try {
      // Only `mapError` needs the wrapper `runTask`.
      if (task.mapError) return runTask(task, given, context);
      return task.run(given as never, context as never);
    } finally {
      run.isCalling = false;
    }
  };
  const { suspicion } = run;
  // Some calls inside a handler must know which task makes them: `erase` for a task that erases its
  // own tag, `delay` for one that uses its own unique key, and `retry` and `resolve` for a hook.
  // `suspicion.identified` runs the handler in an async context that tells them.
  const needsCallingTask =
    suspicion && (spec.tags || spec.unique || spec.replace || hookAtOrAbove(spec.id));
  const call = needsCallingTask
    ? (given: unknown) => suspicion.identified(() => callDirectly(given))
    : callDirectly;
  if (spec.chunk) {
    requireNoHook(task);
    const inputs = [...(input as unknown[])];
    // JSON has turned `undefined` inputs into `null`. `absent` lists their indexes.
    for (const index of spec.absent ?? []) if (inputs[index] === null) inputs[index] = undefined;
    return runChunk(run.steps, inputs, async (item, prefix) => {
      context = context.next(prefix);
      return call(await checkedInput(task, { ...spec, chunk: undefined }, item));
    });
  }
  if (!rehearsal || run.batch) return call(input);
  // The handler may change its input, so each call gets a copy.
  const freshInput = () => checkedInput(task, spec, copyJson(spec.input));
  return new Promise((resolve, reject) => {
    const callObserved = (given: unknown) => {
      const thisContext = context;
      const isReplay = thisContext !== firstContext || hasSteps(run.attempt.state);
      const runKey = runOf({ spec, attempt: run.attempt });
      const observed = rehearsal.observe({ spec, runKey, isReplay });
      // The engine calls this to abandon the current call and start a replay.
      const again = () => {
        observed.end();
        run.replays();
        context = context.next("");
        Promise.resolve(freshInput()).then(callObserved, reject);
      };
      if (run.steps.isClosed) observed.end();
      else run.steps.rehearsed = { call: observed, again };
      // Only the latest call settles the promise. The `async` wrapper catches a synchronous throw.
      (async () => observed.around(() => call(given)))().then(
        (result) => thisContext === context && resolve(result),
        (error) => thisContext === context && reject(error),
      );
    };
    callObserved(input);
  });
}
