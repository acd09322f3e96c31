/**
 * Implements `retry({ acceptCode: true })`, which resumes a workflow that was paused by a
 * divergence: in a replay, the handler `requested` a new step, or returned, where the history has a
 * `recorded` step. The worker describes the divergence in a special step record
 * (`HISTORY_NOTES_KEY`), in which replays keep their notes about steps.
 *
 * This file checks that the divergence can be accepted, and builds the write that marks the skipped
 * steps in that record. Later replays read the marks and go on
 * (`worker/steps/engine/divergence-accepted.ts`). The record changes only together with the task's
 * state, so the retry's guard on the state covers it too.
 */

import { isDeepStrictEqual } from "node:util";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireBoolean, shown } from "../../base/values/options.ts";
import { put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { ChangedSinceError } from "../../task/changes/if-revision.ts";
import type { ManualRetryOptions, RetryDivergence } from "../../task/define/control.ts";
import { TaskRunningError } from "../../task/failure.ts";
import { stepKey } from "../../task/keys/step-keys.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, isUndoing } from "../../task/records/current.ts";
import { isTexts } from "../../task/records/record-schema.ts";
import { WITH_STEPS } from "../../task/records/task-format.ts";
import { readLeftOut } from "../../task/steps/divergence-text.ts";
import { isPaused } from "../../task/steps/paused.ts";
import {
  type DivergenceFacts,
  decodeStep,
  HISTORY_NOTES_KEY,
  type HistoryNotes,
  historyNotesIn,
  type PathDivergence,
} from "../../task/steps/step-record.ts";
import { quotedNames } from "./warnings.ts";

/** The options of a retry that accepts code. */
export type AcceptOptions = Pick<ManualRetryOptions, "acceptCode" | "ifDivergence">;

/** What a retry accepts, the texts for its plan, and the write that stores the acceptance. */
export interface CodeAcceptance {
  readonly divergence: RetryDivergence;
  readonly warnings: string[];
  readonly cautions?: string[];
  readonly write: Write;
}

/**
 * Validates the options. `ifDivergence` is the divergence that the caller saw in a dry run.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function resolveAccept({ acceptCode = false, ifDivergence }: AcceptOptions): AcceptOptions {
  requireBoolean("acceptCode", acceptCode);
  if (ifDivergence === undefined) return acceptCode ? { acceptCode } : {};
  if (!acceptCode) throw new InvalidOptionsError("ifDivergence needs acceptCode: true.");
  const { recorded, undosAtRisk } = Object(ifDivergence);
  if (typeof recorded === "string" && isTexts(undosAtRisk)) {
    return { acceptCode, ifDivergence: divergenceIn(ifDivergence) };
  }
  throw new InvalidOptionsError(
    `ifDivergence must be the divergence of a dry run; got ${shown(ifDivergence)}.`,
  );
}

/** Whether a task is paused by a divergence, or is being replayed after a pause. */
export function hasDiverged({ state }: StoredTask): boolean {
  const isReplayed = state?.state === "running" && state.pausedAt !== undefined;
  return isReplayed || (isPaused(state) && state?.error?.code === "REPLAY_DIVERGED");
}

/**
 * Reads the divergence that has paused a workflow, and plans its acceptance. Writes nothing.
 *
 * @throws InvalidOptionsError, TaskRunningError or ChangedSinceError if it cannot be accepted.
 */
export async function planAcceptance(
  store: Store,
  task: StoredTask,
  { ifDivergence }: AcceptOptions,
): Promise<CodeAcceptance> {
  const { id, state, stateRevision } = task;
  requirePaused(task);
  const key = stepKey(id, HISTORY_NOTES_KEY);
  const entry = await store.get(key);
  const record = entry && readOr(entry, decodeStep);
  const { diverged, ...notes } = historyNotesIn(record);
  if (entry && entry.modRevision > stateRevision) throw beingReplayed(id);
  // The stored divergence counts only if the last attempt wrote it, which `takenAt` shows.
  const mismatch = diverged?.takenAt === state?.takenAt ? diverged : undefined;
  // Only a different path through the steps can be accepted, not a changed type or `ctx.since`.
  if (mismatch?.is !== "path") throw new InvalidOptionsError(refusalOf(id, mismatch));
  const divergence = divergenceIn(mismatch);
  if (ifDivergence && !isDeepStrictEqual(ifDivergence, divergence)) {
    throw new ChangedSinceError(
      `Task ${id} is paused by another divergence than the given one; nothing was changed. To ` +
        `see it, run: etask tasks why ${id}`,
      stateRevision,
    );
  }
  const result = { ...notes, steps: withAccepted(notes.steps, mismatch) };
  const write = put(key, WITH_STEPS.encode({ ...record, result }));
  const cautions = await cautionsOf(store, task, mismatch);
  const warnings = warningsOf(task, divergence);
  return { divergence, warnings, ...(cautions.length > 0 && { cautions }), write };
}

/** Copies the public fields of a divergence. `undosAtRisk` are steps whose undos may never run. */
function divergenceIn({ requested, recorded, undosAtRisk }: RetryDivergence): RetryDivergence {
  return { ...(requested !== undefined && { requested }), recorded, undosAtRisk };
}

function requirePaused(task: StoredTask): void {
  const { state } = currentState(task.spec, task.state);
  if (!hasDiverged(task)) {
    throw new InvalidOptionsError(
      `Task ${task.id} is ${state} and not paused by a divergence, so there is no code to ` +
        `accept; nothing was changed. Run: etask tasks why ${task.id}`,
    );
  }
  if (state === "running") throw beingReplayed(task.id);
}

function beingReplayed(id: string): TaskRunningError {
  return new TaskRunningError(
    `Task ${id} is being replayed. Try again once it has paused; nothing was changed.`,
  );
}

/** The message for a divergence that is missing, or of a kind that cannot be accepted. */
function refusalOf(id: string, mismatch: Exclude<DivergenceFacts, PathDivergence> | undefined) {
  if (!mismatch) {
    return (
      `Task ${id} needs another replay first: its code was just accepted, or an older etask has ` +
      `paused it. Nothing was changed. Run: etask tasks retry ${id}`
    );
  }
  return mismatch.is === "since"
    ? `Task ${id} has taken the path of ctx.since(${shown(mismatch.name)}), so this code would run ` +
        "the other path too. Start a worker whose code has that call; nothing was changed."
    : `The step ${mismatch.name} of task ${id} has changed its type, so its record cannot be used. ` +
        "Give the new step another name, and accept that code; nothing was changed.";
}

/**
 * Marks every step that the code has left out as `skipped`. The first of them also lists the new
 * step (`key`) as `accepted` in its place. If the code requests `c` where the history has `a` and
 * `b`, the marks are `{ a: { left: "skipped", accepted: ["c"] }, b: { left: "skipped" } }`.
 */
function withAccepted(
  steps: HistoryNotes["steps"],
  { key, skipped }: PathDivergence,
): HistoryNotes["steps"] {
  const marked = new Map(Object.entries(steps));
  for (const [index, step] of skipped.entries()) {
    const before = marked.get(step);
    const mark = { ...before, left: "skipped" as const };
    if (index === 0) mark.accepted = [...(before?.accepted ?? []), key];
    // A step is `resumed` if the code has requested it after an earlier acceptance. The steps that
    // were accepted until then have turned out to be additions rather than replacements.
    if (before?.left === "resumed" && before.accepted) mark.added = before.accepted.length;
    marked.set(step, mark);
  }
  return Object.fromEntries(marked);
}

/**
 * Cautions that the new step may be the recorded one under another name. A replay cannot tell a
 * renamed step from a new one, so only a person knows. Nor can it tell what a query asks.
 */
async function cautionsOf(
  store: Store,
  task: StoredTask,
  mismatch: PathDivergence,
): Promise<string[]> {
  const { requested, recorded } = mismatch;
  const { isWork, followsIo } = await readLeftOut(store, task.id, mismatch);
  const [newName, oldName] = [shown(requested), shown(recorded)];
  // The replay of a workflow that is being undone starts no step, so it repeats no work.
  const harm = isUndoing(task.state) ? "is not undone" : "would be done again";
  const ofRename =
    `If ${newName} is the step ${oldName} under a new name, its work ${harm}. Deploy it with ` +
    `formerly: [${oldName}] instead.`;
  const ofQuery =
    `If the code asks whether ${oldName} is done, the workflow may end without its remaining ` +
    "steps. Put that query into a step behind ctx.since instead.";
  return [
    ...(isWork && requested !== undefined ? [ofRename] : []),
    ...(isWork && followsIo && !isUndoing(task.state) ? [ofQuery] : []),
  ];
}

function warningsOf({ state }: StoredTask, { undosAtRisk }: RetryDivergence): string[] {
  if (undosAtRisk.length === 0) return [];
  const names = quotedNames(undosAtRisk);
  return [
    isUndoing(state)
      ? `The workflow is being undone, and this code does not get to the undo of ${names}. The ` +
        "other undos run, and then the workflow fails with UNDO_FAILED."
      : `The code has not requested ${names} so far. If it never does, that work cannot be undone.`,
  ];
}
