/**
 * Lets the workflow of a chat turn end even if the replay for its undos fails. Other workflows
 * pause until their code is fixed. But a turn's replay may fail because a message that its handler
 * loads was edited or deleted, and no deploy would fix that.
 */

import { currentKey } from "../../../task/steps/forgotten-steps.ts";
import { keyOfStep, turnStartOf } from "../../../task/steps/step-names.ts";
import type { StepRecord } from "../../../task/steps/step-record.ts";
import { undosIn } from "../../../task/steps/undo.ts";
import { isChatTag } from "../../../task/tags.ts";
import type { Engine } from "../engine/step.ts";

/** The first step of `runAgent` returns its idempotency key, a UUID of version 8. */
const MESSAGE_ID = /^[\da-f]{8}-[\da-f]{4}-8[\da-f]{3}-8[\da-f]{3}-[\da-f]{12}$/;

/** An undo that has not run yet, or has failed. */
export interface OpenUndo {
  /** The key of its step. */
  readonly key: string;
  readonly record: StepRecord;
  /** It belongs to `runAgent`, and saves a partial answer. */
  readonly savesAnswer: boolean;
}

/** The undos of a workflow that have not succeeded. */
export function openUndos(flow: Engine): OpenUndo[] {
  return [...undosIn(flow.journal.recordsOf(""))]
    .filter(([, { record }]) => !record.done || record.error)
    .map(([key, { record }]) => ({ key, record, savesAnswer: savesAnswer(flow, record) }));
}

/** Whether a chat's next turn waits for this workflow, or its undos only save partial answers. */
export function endsWithoutPause(flow: Engine): boolean {
  const { replace, tags = [] } = flow.host.spec;
  if (replace && tags.some(isChatTag)) return true;
  const undos = openUndos(flow);
  return undos.length > 0 && undos.every((undo) => undo.savesAnswer);
}

function savesAnswer({ host, journal }: Engine, { name = "", unsure }: StepRecord): boolean {
  const start = turnStartOf(name, "partial");
  if (start === undefined || !unsure) return false;
  const result = journal.get(currentKey(host.spec, keyOfStep(start, "function")))?.record.result;
  return typeof result === "string" && MESSAGE_ID.test(result);
}
