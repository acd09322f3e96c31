/**
 * Decides whether a workflow may end although its undos cannot be run.
 *
 * To undo a failed or cancelled workflow, etask replays its handler, which registers the undo
 * functions. If that replay fails, the workflow normally pauses until a deploy fixes the code. The
 * workflow of a chat turn (`runAgent`) is the exception. Its replay may fail because a message that
 * the handler loads was edited or deleted, and no deploy would fix that. So it ends instead.
 */

import { currentKey } from "../../../task/steps/forgotten-steps.ts";
import { keyOfStep, turnStartOf } from "../../../task/steps/step-names.ts";
import type { StepRecord } from "../../../task/steps/step-record.ts";
import { isChatTag } from "../../../task/tags.ts";
import type { Engine } from "../engine/step.ts";
import { unfinishedUndos } from "./undo-need.ts";

/** The first step of `runAgent` returns its idempotency key, a UUID of version 8. */
const MESSAGE_ID = /^[\da-f]{8}-[\da-f]{4}-8[\da-f]{3}-8[\da-f]{3}-[\da-f]{12}$/;

/** An undo that has not run yet, or has failed. */
export interface OpenUndo {
  /** The key of its step. */
  readonly key: string;
  readonly record: StepRecord;
  /** The undo belongs to `runAgent`, and saves the partial answer of a stopped turn. */
  readonly savesAnswer: boolean;
}

/** The undos of a workflow that have not succeeded. */
export function openUndos(flow: Engine): OpenUndo[] {
  const undos = unfinishedUndos(flow.journal);
  return undos.map(([key, { record }]) => ({ key, record, savesAnswer: isSave(flow, record) }));
}

/**
 * Whether the workflow ends instead of pausing. It does if it is a chat's turn, for which the next
 * turn waits, or if all its open undos only save partial answers.
 */
export function endsWithoutPause(flow: Engine): boolean {
  const { replace, tags = [] } = flow.host.spec;
  if (replace && tags.some(isChatTag)) return true;
  const undos = openUndos(flow);
  return undos.length > 0 && undos.every((undo) => undo.savesAnswer);
}

/**
 * Recognizes `runAgent`'s undo: its step is named `…:partial` and has `undoIfUnsure`, and the
 * matching step `…:start` has returned a message id.
 */
function isSave({ host, journal }: Engine, { name = "", unsure }: StepRecord): boolean {
  const start = turnStartOf(name, "partial");
  if (start === undefined || !unsure) return false;
  const result = journal.get(currentKey(host.spec, keyOfStep(start, "function")))?.record.result;
  return typeof result === "string" && MESSAGE_ID.test(result);
}
