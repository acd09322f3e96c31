/** Explains for `why` a task that waits because the store is nearly full (`space/stages.ts`). */

import { mebibytes } from "../../base/text/mebibytes.ts";
import type { Store } from "../../store/store.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps } from "../../task/records/current.ts";
import { usedBytesIn } from "../space/admission.ts";
import { markOf, type Stage, stageOfTake } from "../space/stages.ts";
import { OPERATING_STEPS } from "./operating-steps.ts";
import { because, type WhyReason, withDetails, withStep } from "./reason.ts";

/** The reason of a task that is pending, due or running, if its next stage has no space. */
export async function whyNoSpace(
  store: Store,
  task: StoredTask,
  stage: Stage = nextStageOf(task),
): Promise<WhyReason[]> {
  const admission = store.upkeep && (await store.get(ADMISSION_KEY));
  const usage = admission && (await store.upkeep?.usage());
  if (!admission || !usage) return [];
  const { usedBytes, quotaBytes } = usage;
  if (usedBytes < markOf(stage, { ...usage, closedAtBytes: usedBytesIn(admission) })) return [];
  const ofRunning = stage === "write" ? "Its next write" : "Any further step";
  const subject = task.state?.state === "running" ? ofRunning : "It";
  const used = `${mebibytes(usedBytes)} of ${mebibytes(quotaBytes)} are in use`;
  const reason = because(
    "no-space",
    `${subject} is waiting for space in the store: ${used}`,
    "etask doctor",
  );
  const freed = "Space is freed as history is compacted and ended tasks are removed";
  return [withStep(withDetails(reason, [freed]), OPERATING_STEPS.raiseQuota())];
}

function nextStageOf({ spec, state }: StoredTask): Stage {
  if (state?.state === "running") return hasSteps(state) ? "continue" : "write";
  const stage = stageOfTake(spec, state);
  const isDelayed = currentState(spec, state).state === "scheduled";
  return isDelayed && stage === "begin" ? "queue" : stage;
}
