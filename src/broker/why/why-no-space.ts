/** Explains for `why` a task that waits because the store is nearly full (`space/stages.ts`). */

import { mebibytes } from "../../base/text/mebibytes.ts";
import type { Store } from "../../store/store.ts";
import { usedShare } from "../../store/upkeep.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps } from "../../task/records/current.ts";
import { OPEN_SHARE, usedBytesIn } from "../space/admission.ts";
import {
  fileGapOf,
  fitsFile,
  isBelowMark,
  type Stage,
  stageOfStep,
  stageOfTake,
} from "../space/stages.ts";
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
  // A backlog of delayed tasks keeps the usage around their mark, on either side of it.
  const isBelow =
    stage === "queue"
      ? usedShare(usage) < OPEN_SHARE
      : isBelowMark(stage, { ...usage, closedAtBytes: usedBytesIn(admission) });
  // The size of the write that waits is not known here.
  if (isBelow && fitsFile(usage, fileGapOf(usage))) return [];
  const ofRunning = stage === "write" ? "Its next write" : "Any further step";
  const subject = task.state?.state === "running" ? ofRunning : "It";
  const quota = mebibytes(usage.quotaBytes);
  const size = isBelow
    ? `etcd's file takes ${mebibytes(usage.fileBytes)} of ${quota}`
    : `${mebibytes(usage.usedBytes)} of ${quota} are in use`;
  const text = `${subject} is waiting for space in the store: ${size}`;
  const reason = because("no-space", text, "etask doctor");
  if (isBelow) return [withStep(reason, OPERATING_STEPS.defragment())];
  const freed = "Space is freed only as history is compacted and ended tasks are removed";
  return [withStep(withDetails(reason, [freed]), OPERATING_STEPS.raiseQuota())];
}

function nextStageOf({ spec, state }: StoredTask): Stage {
  if (state?.state === "running") return hasSteps(state) ? stageOfStep(state) : "write";
  const stage = stageOfTake(spec, state);
  const isDelayed = currentState(spec, state).state === "scheduled";
  return isDelayed && stage === "begin" ? "queue" : stage;
}
