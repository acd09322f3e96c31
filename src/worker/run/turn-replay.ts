/**
 * When a turn of a chat is stopped or fails, its handler is replayed to find the undos to run
 * (`steps/kinds/turn-undos.ts`). Unlike other replays, this one never pauses. If it misses an undo,
 * it is repeated for a short time. Then the saving of a partial answer is given up with a warning.
 * Any other undo stays open, and fails the turn with `UNDO_FAILED`.
 */

import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { failureOf, hintsOf, type TaskFailure } from "../../task/failure.ts";
import { attachedKey } from "../../task/steps/forgotten-steps.ts";
import { attachedFacts } from "../steps/engine/journal.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { checkAgainMs } from "../steps/kinds/function.ts";
import { type OpenUndo, openUndos } from "../steps/kinds/turn-undos.ts";

/** Outlasts a lost connection to a database. The chat's next turn waits meanwhile. */
const ANSWER_TIMEOUT_MS = 3_000;
/** Longer, because the failure of the app's own undo needs a person. */
const UNDO_TIMEOUT_MS = 30_000;
/** A replay that takes longer is abandoned. It may wait a minute for a branch's I/O. */
const HANG_MS = 90_000;
const DELAY_MS_MIN = 1_000;

const NOT_REACHED: TaskFailure = {
  name: "NotSaved",
  message: "The replay of the handler did not get to runAgent with the option save.",
};

/** Replays the handler. Returns the attempt's outcome, unless the undos may run now. */
export async function replayTurn(
  flow: Workflow,
  call: () => Promise<unknown>,
  judge: (error: unknown) => Promise<Outcome>,
): Promise<Outcome | undefined> {
  const { host, undos } = flow;
  if (undos.areGiven) return undefined;
  const missing = () => openUndos(flow).filter(({ key }) => undos.awaits(key));
  const needsOwnUndo = () => missing().some(({ savesAnswer }) => !savesAnswer);
  const replayed = undos.replayed(call()).then(
    () => ({ thrown: undefined }),
    (error: unknown) => ({ thrown: { error } }),
  );
  const end = await within(replayed, { ms: HANG_MS, clock: host.runtime.clock });
  if (!end) undos.endReplay();
  const thrown = end?.thrown;
  if (thrown && host.aborted) return judge(thrown.error);
  // Other branches may go on, but the replay would wait up to a minute for one that has ended.
  const bound = { ms: ANSWER_TIMEOUT_MS, clock: host.runtime.clock };
  await (needsOwnUndo() ? undos.finishReplay() : within(undos.finishReplay(), bound));
  if (flow.isClosed) return { kind: "released" };
  undos.endReplay();
  const mayRecover = thrown ? !hintsOf(thrown.error).final : needsOwnUndo();
  const timeoutMs = needsOwnUndo() ? UNDO_TIMEOUT_MS : ANSWER_TIMEOUT_MS;
  const later = end && mayRecover && (await replayLater(flow, missing(), timeoutMs));
  if (later) return later;
  const failure = thrown ? failureOf(thrown.error) : NOT_REACHED;
  for (const undo of missing()) if (undo.savesAnswer) await giveUp(flow, undo, failure);
  return undefined;
}

/** Gives up the failed undos of a stopped turn if all only save answers. True if it did. */
export async function giveUpFailedSaves(flow: Workflow): Promise<boolean> {
  const failed = openUndos(flow);
  const areSaves = failed.length > 0 && failed.every(({ savesAnswer }) => savesAnswer);
  if (!areSaves || !flow.host.spec.ending?.cancel) return false;
  for (const undo of failed) await giveUp(flow, undo, undo.record.error ?? NOT_REACHED);
  return true;
}

/** The snooze before another replay. The first missed undo records when the replays began. */
async function replayLater(
  flow: Workflow,
  missing: readonly OpenUndo[],
  timeoutMs: number,
): Promise<Outcome | undefined> {
  const undo = missing.find(({ record }) => !record.done);
  if (!undo) return undefined;
  const now = flow.host.runtime.clock.now();
  const { firstAt = now, at: _at, fence: _fence, generation: _old, ...facts } = undo.record;
  if (now - firstAt >= timeoutMs) return undefined;
  if (undo.record.firstAt === undefined) {
    await flow.journal.write(attachedKey(undo.key, "undo"), { ...facts, firstAt });
  }
  const delayMs = Math.max(DELAY_MS_MIN, checkAgainMs(now - firstAt));
  return { kind: "snoozed", delayMs, waitsFor: "a replay that gets to its undos" };
}

async function giveUp(flow: Workflow, undo: OpenUndo, failure: TaskFailure): Promise<void> {
  const { id, name } = flow.host.spec;
  // Its step is empty. As an undone step, it runs again in a manual retry, and has its undo again.
  await flow.journal.write(attachedKey(undo.key, "undo"), {
    ...attachedFacts(undo.record),
    name: undo.record.name ?? undo.key,
    unsure: 1,
    done: 1,
    afterEnd: 1,
    result: "undone",
    failure,
  });
  publish("etask:task:answer-not-saved", { id, name, failure });
}
