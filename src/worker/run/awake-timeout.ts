/**
 * A workflow that waits for steps first stays awake: its handler remains in memory, so it can
 * continue without a replay. After a timeout it goes to sleep: its attempt ends, and a later one
 * replays the handler. This file chooses that timeout.
 */

import { kindOf } from "../../base/values/canvas-names.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import type { AttemptRun } from "./attempt-run.ts";

/**
 * The timeout is normally the worker's `awakeMs`. It is 0 if other tasks would have to wait for
 * something that the workflow holds while it is awake:
 *
 * - a permit of a limit;
 * - a slot of a queue that has its own concurrency or a strict order;
 * - the slot of a batch, of a chunk of a map, or of an idle task;
 * - a whole process, which runs it alone because it is suspected of crashing workers.
 *
 * It is also 0 for a canvas (`chain`, `group`), which waits for nothing but steps. In every case,
 * `awakeMs` in the task's state is a minimum. That is set if an earlier sleep cut off a branch that
 * was still working (`abandoned-handlers.ts`).
 */
export function awakeTimeoutOf(
  { attempt, batch, spec }: AttemptRun,
  { awakeMs, settings }: { readonly awakeMs: number; readonly settings: QueueSettingsView },
): number {
  const { state, lent, ready, position } = attempt;
  const { concurrency, order } = settings.of(position.queue).record;
  const holdsPermit = (state.permits ?? lent ?? []).length > 0;
  const hasQueueLimit = concurrency !== undefined || order === "strict";
  const isIdleOrSuspect = position.idle === true || isSuspect(ready);
  const sharesSlot = batch !== undefined || spec?.chunk === true;
  const sleepsAtOnce =
    holdsPermit || hasQueueLimit || isIdleOrSuspect || sharesSlot || isCanvasAttempt(attempt);
  return Math.max(state.awakeMs ?? 0, sleepsAtOnce ? 0 : awakeMs);
}

/** Whether the handler of an attempt is our own code, which runs a canvas such as a `chain`. */
export function isCanvasAttempt({ ready }: Attempt): boolean {
  // `kindOf` returns the name unchanged for every task type that a user has defined.
  return kindOf(ready.name) !== ready.name;
}
