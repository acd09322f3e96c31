import { untilAnswered } from "../../coordination/until-answered.ts";
import { getSince } from "../../store/read-since.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { keyOfStep } from "../../task/step-names.ts";
import { childId } from "../steps/kinds/child.ts";
import type { AttemptRun, AttemptRunWorld } from "./attempt-run.ts";

/**
 * The result of a task that ends with a step whose name is known beforehand, as that of a canvas,
 * if that step has succeeded. Nothing else is left to do then, so its handler is not called again.
 */
export async function resultOfLast(
  run: AttemptRun,
  task: RegisteredTask,
  spec: SpecRecord,
  { store, world, giveUp }: AttemptRunWorld,
): Promise<{ readonly result: unknown } | undefined> {
  const { id, fence, state } = run.attempt;
  // After a retry by hand, earlier steps may run again.
  const name = spec.chunk || state.generation ? undefined : task.lastStep?.(spec.input);
  if (name === undefined) return undefined;
  const read = () => getSince(store, taskKey(childId(id, keyOfStep(name, "task")), "state"), fence);
  const entry = await untilAnswered(read, world, giveUp);
  const last = entry && readOr(entry, decodeState);
  if (last?.state !== "succeeded") return undefined;
  run.stepsEnded = true;
  return { result: last.result };
}
