/**
 * A turn of an AI chat is a workflow. When it is stopped or fails, it runs the undos of its
 * steps, one of which may save the partial answer. Undos are closures, so the handler is first
 * replayed until it has passed them all to the engine again.
 *
 * Other workflows normally pause until their code is fixed if that replay fails. A turn must not,
 * because the chat's next turn waits for it (`steps/kinds/turn-undos.ts`). So a replay that misses
 * an undo is repeated for a short time. After that, saving the answer is given up with a warning.
 * Any other missed undo fails the turn with `UNDO_FAILED`.
 */

import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { failureOf, hintsOf, type TaskFailure } from "../../task/failure.ts";
import { attachedKey } from "../../task/steps/forgotten-steps.ts";
import { attachedFields } from "../steps/engine/journal.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { checkAgainMs } from "../steps/kinds/function.ts";
import { type OpenUndo, openUndos } from "../steps/kinds/turn-undos.ts";

/**
 * How long to keep trying for the undo that saves the answer. This outlasts a lost connection to a
 * database, and the chat's next turn waits meanwhile.
 */
const ANSWER_TIMEOUT_MS = 3_000;
/** How long to keep trying for an undo that the app wrote, whose failure needs a person. */
const UNDO_TIMEOUT_MS = 30_000;
/** A replay that takes longer is abandoned. The engine may wait a minute for a branch's I/O. */
const HANG_MS = 90_000;
const DELAY_MS_MIN = 1_000;

/** The reason that is recorded if the replay has missed the undo without throwing. */
const NOT_REACHED: TaskFailure = {
  name: "NotSaved",
  message: "The replay of the handler did not get to runAgent with the option save.",
};

/** The handler of a workflow that is replayed for its undos. */
export interface Replay {
  call(): Promise<unknown>;
  /** Returns the outcome for an error of `call`, by the task's retry policy. */
  onError(error: unknown): Promise<Outcome>;
}

/** Returns `undefined` if the undos may run now, and otherwise the outcome of this attempt. */
export async function replayTurn(flow: Workflow, replay: Replay): Promise<Outcome | undefined> {
  const { host, undos } = flow;
  if (undos.areAllRegistered) return undefined;
  const missingUndos = () => openUndos(flow).filter(({ key }) => undos.isMissing(key));
  const lacksAppUndo = () => missingUndos().some(({ savesAnswer }) => !savesAnswer);
  const { clock } = host.runtime;

  // 1. Replay the handler.
  const replaying = undos.followReplay(replay.call()).then(
    () => ({ is: "returned" }) as const,
    (error: unknown) => ({ is: "threw", error }) as const,
  );
  const end = (await within(replaying, { ms: HANG_MS, clock })) ?? ({ is: "hung" } as const);
  if (end.is === "hung") undos.abandonHandler();
  if (end.is === "threw" && host.aborted) return replay.onError(end.error);

  // 2. Let its other branches get their events. The engine cannot tell a branch that has ended from
  // one that does I/O, and waits up to a minute. Only an undo of the app is worth that.
  if (lacksAppUndo()) await undos.untilReplayEnds();
  else await within(undos.untilReplayEnds(), { ms: ANSWER_TIMEOUT_MS, clock });
  if (flow.isClosed) return { kind: "released" };
  undos.abandonHandler();

  // 3. If undos are missing, replay later or give up.
  const mayRecover = end.is === "threw" ? !hintsOf(end.error).final : lacksAppUndo();
  const timeoutMs = lacksAppUndo() ? UNDO_TIMEOUT_MS : ANSWER_TIMEOUT_MS;
  if (mayRecover && end.is !== "hung") {
    const snooze = await replayLater(flow, missingUndos(), timeoutMs);
    if (snooze) return snooze;
  }
  const failure = end.is === "threw" ? failureOf(end.error) : NOT_REACHED;
  for (const undo of missingUndos()) if (undo.savesAnswer) await giveUpSave(flow, undo, failure);
  return undefined;
}

/**
 * Called when undos have failed. If the turn was stopped and all of them only save answers, gives
 * them up and returns true.
 */
export async function giveUpFailedSaves(flow: Workflow): Promise<boolean> {
  const failed = openUndos(flow);
  const areSaves = failed.length > 0 && failed.every(({ savesAnswer }) => savesAnswer);
  if (!areSaves || !flow.host.spec.ending?.cancel) return false;
  for (const undo of failed) await giveUpSave(flow, undo, undo.record.error ?? NOT_REACHED);
  return true;
}

/**
 * The outcome that postpones the task for another replay; `undefined` once `timeoutMs` has passed.
 * The time of the first replay is stored as `firstAt` in the record of the first missed undo.
 */
async function replayLater(
  flow: Workflow,
  missingUndos: readonly OpenUndo[],
  timeoutMs: number,
): Promise<Outcome | undefined> {
  const undo = missingUndos.find(({ record }) => !record.done);
  if (!undo) return undefined;
  const now = flow.host.runtime.clock.now();
  // Keep the fields of the record, except those that each write sets anew.
  const { firstAt = now, at: _at, fence: _fence, generation: _old, ...fields } = undo.record;
  if (now - firstAt >= timeoutMs) return undefined;
  if (undo.record.firstAt === undefined) {
    await flow.journal.write(attachedKey(undo.key, "undo"), { ...fields, firstAt });
  }
  const delayMs = Math.max(DELAY_MS_MIN, checkAgainMs(now - firstAt));
  return { kind: "snoozed", delayMs, waitsFor: "a replay that gets to its undos" };
}

/** Records an undo that saves an answer as done, with the `failure`, and publishes a warning. */
async function giveUpSave(flow: Workflow, undo: OpenUndo, failure: TaskFailure): Promise<void> {
  const { id, name } = flow.host.spec;
  // The step exists only to register this undo. It is marked as undone so that a manual retry
  // runs it again, and registers the undo anew.
  await flow.journal.write(attachedKey(undo.key, "undo"), {
    ...attachedFields(undo.record),
    name: undo.record.name ?? undo.key,
    unsure: 1,
    done: 1,
    afterEnd: 1,
    result: "undone",
    failure,
  });
  publish("etask:task:answer-not-saved", { id, name, failure });
}
