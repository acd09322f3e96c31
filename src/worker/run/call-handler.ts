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
  if (hookOf) return { ...(copyJson(hookOf) as object), input };
  // The inputs of a chunk are checked one by one, each before its call.
  return task.input && !chunk ? parseStoredInput(task.input, name, input) : input;
}

/** Calls a task's handler. A chunk calls it once per input, and a test once per replay. */
export function callHandler(
  run: AttemptRun,
  input: unknown,
  first: AttemptContext,
  rehearsal: Rehearsal | undefined,
): unknown {
  const [task, spec] = [run.task as RegisteredTask, run.spec as SpecRecord];
  let context = first;
  const plain = (given: unknown) => {
    run.calls();
    try {
      if (task.mapError) return runTask(task, given, context);
      return task.run(given as never, context as never);
    } finally {
      run.isCalling = false;
    }
  };
  const { suspicion } = run;
  // `erase` must identify a task that erases its own tag, `delay` one that uses its own key, and
  // `retry` and `resolve` a hook.
  const isIdentified =
    suspicion && (spec.tags || spec.unique || spec.replace || hookAtOrAbove(spec.id));
  const call = isIdentified ? (given: unknown) => suspicion.identified(() => plain(given)) : plain;
  if (spec.chunk) {
    requireNoHook(task);
    const inputs = [...(input as unknown[])];
    for (const index of spec.absent ?? []) if (inputs[index] === null) inputs[index] = undefined;
    return runChunk(run.steps, inputs, async (one, prefix) => {
      context = context.next(prefix);
      return call(await checkedInput(task, { ...spec, chunk: undefined }, one));
    });
  }
  if (!rehearsal || run.batch) return call(input);
  // The handler may change its input, so each call gets a copy.
  const copy = () => checkedInput(task, spec, copyJson(spec.input));
  return new Promise((resolve, reject) => {
    const play = (given: unknown) => {
      const own = context;
      const isReplay = own !== first || hasSteps(run.attempt.state);
      const runKey = runOf({ spec, attempt: run.attempt });
      const observed = rehearsal.observe({ spec, runKey, isReplay });
      const again = () => {
        observed.end();
        run.replays();
        context = context.next("");
        Promise.resolve(copy()).then(play, reject);
      };
      if (run.steps.isClosed) observed.end();
      else run.steps.rehearsed = { call: observed, again };
      (async () => observed.around(() => call(given)))().then(
        (result) => own === context && resolve(result),
        (error) => own === context && reject(error),
      );
    };
    play(input);
  });
}
